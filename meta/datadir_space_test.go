package meta

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

func TestFreeSpaceIsJudgedByTheSizeOfTheDisk(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		free, total uint64
		want        health.Severity
	}{
		{0, 0, health.Healthy}, {30 * mib, 40 * mib, health.Healthy}, {3 * mib, 40 * mib, health.Warning}, {0, 40 * mib, health.Degraded},
		{5 * gib, 1000 * gib, health.Healthy}, {3 * gib, 1000 * gib, health.Warning}, {300 * mib, 1000 * gib, health.Degraded},
	} {
		if got := spaceSeverity(&metapb.DiskSpace{Free: c.free, Total: c.total}); got != c.want {
			t.Errorf("%d of %d bytes free: %v, want %v", c.free, c.total, got, c.want)
		}
	}
}

func TestTheLeaderKnowsTheDisksOfAllMetadataServers(t *testing.T) {
	c := found(t, 3)
	leads := c.running[c.leader()]
	m, other := leads.leader.Load().members, (c.leader()+1)%3
	id := c.running[other].identity.Node
	await(t, "the disks are measured", func() bool { return m.diskOf(id) != nil && m.diskOf(leads.identity.Node) != nil })
	c.stop(other)
	await(t, "the full disk is a condition", func() bool {
		m.note(&metapb.PresentMdsRequest{Id: id, Disk: &metapb.DiskSpace{Total: 1 << 30}})
		var all health.List
		_ = leads.View(func(v *fsm.View) error { m.fullDisks(v, func(c health.Condition) { all = append(all, c) }); return nil })
		return slices.ContainsFunc(all, func(c health.Condition) bool { return c.Object == numbered(id)[0] && c.Severity == health.Degraded })
	})
}

func TestTheSpareFileIsKeptOnAFullDiskAndRefilledLater(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, spareFile)
	measure := func(free uint64, want health.Severity, wantSize int64) {
		t.Helper()
		got := spaceSeverity(keepSpare(dir, &metapb.DiskSpace{Free: free, Total: 40 << 20}))
		if info, err := os.Stat(path); err != nil || got != want || info.Size() != wantSize {
			t.Errorf("with %d bytes free: %v, and the file: %v, %v", free, got, info, err)
		}
	}
	measure(30<<20, health.Healthy, spareSize)
	measure(0, health.Degraded, spareSize)
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	measure(spareSize, health.Degraded, 0)
	measure(30<<20, health.Healthy, spareSize)
}
