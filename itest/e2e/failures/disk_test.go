//go:build e2e

package failures

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/faults"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

const diskVolume = 96 << 20

// mount mounts a file system until the test ends. It skips the test if that is not possible.
func mount(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("mount", args...).CombinedOutput(); err != nil {
		t.Skipf("mount %v: %v: %s (needs root, and loop devices)", args, err, out)
	}
	t.Cleanup(func() {
		// Lazily, because a loop device releases its backing file some time after its own unmount.
		if out, err := exec.Command("umount", "--lazy", args[len(args)-1]).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
}

// diskLab starts a lab of four chunk servers, the first with its data in the given folder. It has a
// volume v, each chunk of which all four have begun.
func diskLab(t *testing.T, first string) (*faults.Lab, context.Context) {
	t.Helper()
	lab, ctx := newLab(t, cluster.Options{Servers: 4, Replicas: "4:2", CSDirs: []string{first}})
	if _, err := lab.Run(ctx, "create", "v", "-s", "96M", "--chunk-size", "4M"); err != nil {
		t.Fatal(err)
	}
	client, err := nbd.Connect(lab.NBD("v"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for at := int64(0); at < diskVolume; at += 4 << 20 {
		if err := client.Write(make([]byte, 4096), at); err != nil {
			t.Fatal(err)
		}
	}
	return lab, ctx
}

// TestAFullDiskIsNoErrorToUsers fills a chunk server's disk from outside, while its replicas do not
// have their space yet.
func TestAFullDiskIsNoErrorToUsers(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	mount(t, "-t", "tmpfs", "-o", "size=256m", "tmpfs", disk)
	lab, ctx := diskLab(t, filepath.Join(disk, "cs"))
	ballast := filepath.Join(disk, "ballast")
	if err := os.WriteFile(ballast, bytes.Repeat([]byte{1}, 257<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("%v: the disk is to be full", err)
	}
	if err := workload.FillVolume(ctx, lab.NBD("v"), diskVolume); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	found, err := workload.StopIdentical(ctx, lab.Cluster, 4)
	if err != nil {
		t.Fatal(err)
	}
	if found.Layers != diskVolume>>22 {
		t.Errorf("%+v: want the chunks written", found)
	}
}

// brokenDisk mounts a file system on a device that takes only the first writes: its backing file
// has no space for more. The file system sees that as I/O errors, first of all from fsync.
func brokenDisk(t *testing.T, room string) string {
	t.Helper()
	if err := workload.Need("mkfs.ext4"); err != nil {
		t.Skip(err)
	}
	backing, disk := t.TempDir(), t.TempDir()
	mount(t, "-t", "tmpfs", "-o", "size="+room, "tmpfs", backing)
	image := filepath.Join(backing, "image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 1<<30); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-J", "size=4", "-E", "lazy_itable_init=1", image).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.ext4: %v: %s", err, out)
	}
	mount(t, "-o", "loop", image, disk)
	return disk
}

// TestADiskThatFailsIsNoErrorToUsers makes a chunk server's disk fail writes and syncs.
func TestADiskThatFailsIsNoErrorToUsers(t *testing.T) {
	t.Parallel()
	lab, ctx := diskLab(t, filepath.Join(brokenDisk(t, "32m"), "cs"))
	if err := workload.FillVolume(ctx, lab.NBD("v"), diskVolume); err != nil {
		t.Fatal(err)
	}
	state, err := lab.State(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if state.Chunks.Degraded == 0 {
		t.Errorf("%+v: the disk has not failed", state.Chunks)
	}
	lab.CS[0].Kill()
	if _, err := lab.Targets.Stop(); err != nil {
		t.Fatal(err)
	}
	var dirs []string
	for i := 1; i < len(lab.CS); i++ {
		if _, err := lab.CS[i].Stop(); err != nil {
			t.Fatal(err)
		}
		dirs = append(dirs, lab.CSDir(i))
	}
	if _, err := workload.Identical(ctx, lab.Binary, dirs, 3); err != nil {
		t.Fatal(err)
	}
}

// No client I/O reveals the failure here, and the offline timeout is longer than the test.
func TestAnIdleServerWhoseFileSystemDiesGoesOffline(t *testing.T) {
	t.Parallel()
	const shutdownIoctl, withoutFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	image, disk := madeFileSystem(t, []string{"mkfs.ext4", "-q", "-F"})
	mount(t, "-o", "loop", image, disk)
	lab, _ := diskLab(t, filepath.Join(disk, "cs"))
	root, err := os.Open(disk)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	defer lab.CS[0].Kill() // it cannot stop cleanly
	if err := unix.IoctlSetPointerInt(int(root.Fd()), shutdownIoctl, withoutFlush); err != nil {
		t.Fatal(err)
	}
	eventually.State(t, lab, time.Minute, "the server is offline", func(s views.Status) bool { return s.CS[0].Status == "offline" })
}
