package meta

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// fillDisk makes every further write to an open file fail as on a full disk. Reads through a memory
// mapping still work.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	full, want := sure(os.OpenFile("/dev/full", os.O_RDWR, 0)), sure(os.Stat(path))
	defer full.Close()
	for _, link := range sure(filepath.Glob("/proc/self/fd/*")) {
		if have, err := os.Stat(link); err == nil && os.SameFile(have, want) {
			if err := unix.Dup3(int(full.Fd()), sure(strconv.Atoi(filepath.Base(link))), unix.O_CLOEXEC); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("%s is not open", path)
}

// The other servers have applied the change, so it must not be reported as a failure.
func TestAChangeThatFillsTheLeadersDiskIsAnsweredByTheNextLeader(t *testing.T) {
	effort.Slow(t)
	c, ctx := found(t, 3), within(t)
	m := c.client()
	sure(m.Create(ctx, &metapb.CreateRequest{Path: "/before", Size: 1 << 20}))
	old := c.leader()
	failing := c.running[old]
	failing.flushEvents() // so that the next entry is the creation
	fillDisk(t, filepath.Join(c.dirs[old], "fsm.db"))
	if _, err := m.Create(ctx, &metapb.CreateRequest{Path: "/v", Size: 1 << 20}); err != nil {
		t.Error(err)
	}
	c.running[old] = nil
	_ = failing.Close() // it reports the failure
	c.start(old)
	c.has(old, "/v")
}
