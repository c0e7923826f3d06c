package proxmox

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// manyDisks is ten times the size of a large Proxmox VE cluster's storage.
const manyDisks = 10_000

// Extremes are the scenarios for a very large storage and a full cluster.
var Extremes = []Scenario{
	{Name: "many-disks", steps: crowded},
	{Name: "full", steps: func(s *site) { s.each(full) }, disk: "256m"},
}

func crowded(s *site) {
	volid, data := s.a.filled(100)
	s.a.call("volume_snapshot", volid, "s")
	for first := 0; first < manyDisks; first += 1000 {
		clone := []string{"clone", volumeName(volid) + "@s"}
		for i := range 1000 {
			clone = append(clone, fmt.Sprintf("%s/vm-%d-disk-0", storage, 1000+first+i))
		}
		s.pstorage(clone...)
	}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"status", func() { s.a.activeStatus() }},
		{"list", func() { equal("disks", len(s.a.list(nil)), manyDisks+1) }},
		{"allocate", func() { s.a.alloc(101) }},
		{"activate and read", func() { s.b.verify(storage+":vm-5000-disk-0", data) }},
	} {
		s.doing = step.name
		began := time.Now()
		step.do()
		fmt.Printf("      %s among %d disks: %.1f s\n", step.name, manyDisks, time.Since(began).Seconds())
	}
}

// full checks that the data stays readable, and that the calls which free space still work.
func full(s *site) {
	s.doing = "full cluster"
	volid, data := s.a.filled(100)
	s.a.call("volume_snapshot", volid, "s")
	err := os.WriteFile(s.path("disk", "filler"), make([]byte, 256<<20), 0o600)
	require(errors.Is(err, syscall.ENOSPC), "the disk is not full: %v", err)
	deadline := time.Now().Add(time.Minute)
	for s.a.activeStatus().Avail > 0 {
		require(time.Now().Before(deadline), "status still reports free space")
	}
	s.a.verify(volid, data)
	s.a.call("volume_snapshot_rollback", volid, "s")
	s.a.call("volume_snapshot_delete", volid, "s", 0)
	s.a.verify(volid, data)
	s.a.refuses("cluster is full", "vdisk_alloc", storage, 100, "raw", nil, diskSize>>10)
	s.a.free(volid)
}
