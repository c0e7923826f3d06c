//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/mounts"
)

// addMountHost adds a host whose mount is served by a process of the test.
func addMountHost(t *testing.T, c *cluster.Cluster, args ...string) *mounts.Host {
	t.Helper()
	h, err := mounts.NewHost(newContext(t), c, "host1", args...)
	if errors.Is(err, mounts.ErrUnavailable) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, h.Close()) })
	return h
}

// syncedDisk makes a file that is a volume, and leaves it open.
func syncedDisk(t *testing.T, h *mounts.Host, name string) *os.File {
	t.Helper()
	f, err := os.Create(h.File(name))
	must(t, err)
	t.Cleanup(func() { _ = f.Close() }) // it may be stale
	_, err = f.Write(bytes.Repeat([]byte{1}, mib))
	must(t, errors.Join(err, f.Sync()))
	return f
}

// A host stands still for longer than its leases last. One of its disks is written over NBD
// meanwhile, and is free again when the host goes on. No process may be started in between: it
// would close its copies of the open files, and wait for the mount.
func TestAHostThatWasAwayGoesOnOnlyWithDisksThatNobodyHasWritten(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	h := addMountHost(t, c)
	left, taken := syncedDisk(t, h, "left"), syncedDisk(t, h, "taken")
	must(t, h.Server.Pause())
	defer func() { _ = h.Server.Signal(syscall.SIGCONT) }()
	block := bytes.Repeat([]byte{2}, 4096)
	other := connect(t, c.NBD("taken"))
	must(t, errors.Join(other.Write(block, 0), other.Close()))
	_, err := c.Targets.Stop()
	must(t, errors.Join(err, h.Server.Signal(syscall.SIGCONT)))

	if _, err := taken.WriteAt(block, 0); !errors.Is(err, syscall.ESTALE) {
		t.Errorf("a write to the disk that another has written: %v", err)
	}
	_, err = left.WriteAt(block, 0)
	must(t, errors.Join(err, left.Sync()))
}

func TestAMountCanFailWritesThatFindTheClusterFull(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	c := newCluster(t, cluster.Options{CSDirs: smallDisks(t, 3, 96)})
	command(t, c, "set-attr", "/", "chunk-size=1M")
	h := addMountHost(t, c, "--fail-on-nospace")
	f, data := syncedDisk(t, h, "filler"), bytes.Repeat([]byte{1}, mib)
	var err error
	written := 1
	for ; err == nil && written < 200; written++ {
		_, err = f.Write(data)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("after %d MiB: %v", written, err)
	}
	back := make([]byte, (written-1)*mib)
	if _, err := f.ReadAt(back, 0); err != nil || bytes.Count(back, []byte{1}) != len(back) {
		t.Errorf("what was written before is not there: %v", err)
	}
	must(t, errors.Join(f.Close(), os.Remove(h.File("filler"))))
	eventually.Succeeds(t, time.Minute, func() error { return os.WriteFile(h.File("again"), data, 0o600) })
}

// The kernel holds a file's lock during a write, and unlink waits for it with the directory locked.
func TestAFileCanBeRemovedWhileItsWriterWaitsForSpace(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("mounting small disks needs root")
	}
	c := newCluster(t, cluster.Options{CSDirs: smallDisks(t, 3, 96)})
	command(t, c, "set-attr", "/", "chunk-size=1M")
	h := addMountHost(t, c)
	f, failed := syncedDisk(t, h, "filler"), make(chan error, 1)
	go func() {
		var err error
		for n := 0; err == nil && n < 200; n++ {
			_, err = f.Write(bytes.Repeat([]byte{1}, mib))
		}
		failed <- err
	}()
	eventually.Succeeds(t, time.Minute, func() error {
		if log, err := os.ReadFile(h.Server.Log()); err != nil || !bytes.Contains(log, []byte("writes are waiting")) {
			return errors.Join(errors.New("no write waits"), err)
		}
		return nil
	})
	_, err := os.ReadDir(h.File(".")) // replaces a name that the kernel has cached within the last second
	must(t, errors.Join(err, os.Remove(h.File("filler"))))
	if err := <-failed; !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the write that waited: %v", err)
	}
}
