//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/itest/harness/atadisk"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

func TestADyingDiskIsShownUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	smartctl := atadisk.New(t)
	smartctl.Answer(atadisk.Disk{Reallocated: 8})
	cache := []string{"-C", filepath.Join(t.TempDir(), "cache"), "-R", "8"}
	c := newCluster(t, cluster.Options{Servers: 1, Journal: 32, Targets: cache, Closed: true, Env: []string{"PSTORAGE_SMARTCTL=" + smartctl.Path}})
	needDisk(t, c.Dir)
	eventually.State(t, c, time.Minute, "a disk with all its uses warns", func(s views.Status) bool {
		return slices.ContainsFunc(s.Disks, func(d views.Disk) bool { return len(d.Uses) == 4 && d.Smart.State == "warn" })
	})
	stat := command(t, c, "stat")
	head, _, _ := strings.Cut(stat, "Space:")
	for _, want := range []string{"': SMART warning", "8 reallocated sectors", atadisk.Serial, "chunk server 1025", "disk replace"} {
		if !strings.Contains(head, want) {
			t.Errorf("the first lines do not say %q:\n%s", want, stat)
		}
	}
	if !strings.Contains(stat, "cache, cs 1025, journal 1025, mds 1") {
		t.Errorf("no table of disks:\n%s", stat)
	}

	state, err := c.State(t.Context())
	must(t, err)
	for _, d := range state.Disks {
		command(t, c, "disk", "acknowledge", d.Host+":"+d.Name)
	}
	eventually.State(t, c, time.Minute, "the warning is acknowledged", func(s views.Status) bool { return s.State() == "healthy" })

	smartctl.Answer(atadisk.Disk{})
	c.CS[0].Kill() // a daemon that starts checks its disks
	must(t, c.StartCS(newContext(t), 0))
	c.MDS[0].Kill()
	must(t, c.StartMDS(newContext(t), 0))
	eventually.State(t, c, time.Minute, "all disks are sound", func(s views.Status) bool {
		return len(s.Disks) > 0 && len(s.Conditions) == 0 && !slices.ContainsFunc(s.Disks, func(d views.Disk) bool { return d.Smart.State != "ok" })
	})
}

// needDisk skips the test if a directory is on no block device.
func needDisk(t *testing.T, dir string) {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Stat(dir, &st))
	if _, err := os.Stat(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))); err != nil {
		t.Skipf("%s is on no disk: %v", dir, err)
	}
}
