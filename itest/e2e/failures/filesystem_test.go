//go:build e2e

package failures

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/workload"
)

// TestFirstWritesLoseNothingOnAnyFileSystem overwrites blocks of a snapshot, and cuts the power
// when the disk has the checksums but not the data. Then each block must have either its old or its
// new data.
func TestFirstWritesLoseNothingOnAnyFileSystem(t *testing.T) {
	t.Parallel()
	for _, made := range []string{
		"mkfs.ext4 -q -F", "mkfs.ext4 -q -F -b 1024", "mkfs.ext4 -q -F -O bigalloc -C 65536",
		"mkfs.btrfs -q -f", "mkfs.xfs -q -f", "mkfs.xfs -q -f -b size=1024", "mkfs.xfs -q -f -b size=16384",
	} {
		t.Run(strings.ReplaceAll(made, " ", "_"), func(t *testing.T) {
			image, dir := madeFileSystem(t, strings.Fields(made))
			mount(t, "-o", "loop", image, dir)
			at := filepath.Join(dir, "cs")
			cut := &cutStore{t: t, at: at}
			cut.write(image)
			mountAgain(t, image+afterCut, dir)
			cut.check()
		})
	}
}

func TestAFileSystemWithoutAJournalIsFoundOut(t *testing.T) {
	t.Parallel()
	for made, want := range map[string]bool{"mkfs.ext4 -q -F": false, "mkfs.ext4 -q -F -O ^has_journal": true, "mkfs.xfs -q -f": false} {
		image, dir := madeFileSystem(t, strings.Fields(made))
		mount(t, "-o", "loop", image, dir)
		if got := disk.Unjournaled(dir); got != want {
			t.Errorf("%s: without a journal: %v", made, got)
		}
	}
}

func TestARemountIsDetectedOnEverySupportedFileSystem(t *testing.T) {
	t.Parallel()
	for _, mkfs := range []string{"mkfs.ext4 -q -F", "mkfs.xfs -q -f", "mkfs.btrfs -q -f"} {
		image, dir := madeFileSystem(t, strings.Fields(mkfs))
		mount(t, "-o", "loop", image, dir)
		first := disk.OS{}.Mount(dir)
		run(t, "mount", "-o", "remount,noatime", dir)
		if got := (disk.OS{}).Mount(dir); first == "" || got != first {
			t.Errorf("%s: a change of options changed the mount from %q to %q", mkfs, first, got)
		}
		mountAgain(t, image, dir)
		if got := (disk.OS{}).Mount(dir); got == "" || got == first {
			t.Errorf("%s: the mount was %q, and is %q after a remount", mkfs, first, got)
		}
	}
}

// mountAgain replaces the mount at dir by one of image.
func mountAgain(t *testing.T, image, dir string) {
	t.Helper()
	run(t, "umount", dir)
	// A mount namespace of another test may have inherited the mount, and XFS refuses a duplicate
	// UUID. Removing the mount point detaches it in all namespaces.
	if err := errors.Join(os.Remove(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	run(t, "mount", "-o", "loop", image, dir)
}

func madeFileSystem(t *testing.T, mkfs []string) (image, dir string) {
	t.Helper()
	if err := workload.Need(mkfs[0]); err != nil {
		t.Skip(err)
	}
	image = filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 512<<20); err != nil {
		t.Fatal(err)
	}
	run(t, append(mkfs, image)...)
	return image, t.TempDir()
}

func run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v: %s", args, err, out)
	}
}

// afterCut is the suffix of a disk image as it was when the power was cut.
const afterCut = ".cut"

const cutBlocks = 64

var cutChunk = chunk.ID{File: 7, Index: 0}

type cutStore struct {
	t  *testing.T
	at string
}

func (c *cutStore) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// data returns the data of a block: the snapshot's, or those that overwrite it.
func (c *cutStore) data(of string, block uint32) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%-7s %7d ", of, block), chunk.BlockSize/16)
}

func (c *cutStore) store(s *store.Store, layer uint32, of string, block uint32) {
	c.t.Helper()
	p := c.data(of, block)
	a := storeapi.Access{Epoch: 1, Version: 1, Layer: layer}
	c.must(s.Write(cutChunk, a, block*chunk.BlockSize, p, []uint32{chunk.BlockSum(cutChunk, block, p)}, false))
}

// write creates a store whose power was cut. The snapshot's blocks are all durable. Of the blocks
// above it, every fourth is, and of the others only the checksums.
func (c *cutStore) write(image string) {
	fsys := disk.OS{}
	c.must(store.Create(fsys, c.at))
	s, err := store.Open(fsys, c.at, store.Options{})
	c.must(err)
	c.must(s.Prepare([]store.Preparation{{ID: cutChunk, Blocks: 256, Layers: []uint32{1}, Epoch: 1, Version: 1, State: store.InSync}})[0])
	for block := range uint32(cutBlocks) {
		c.store(s, 1, "before", block)
	}
	c.must(s.Flush(cutChunk.File, 1))
	for block := uint32(0); block < cutBlocks; block += 4 {
		c.store(s, 2, "after", block)
	}
	c.must(s.Flush(cutChunk.File, 1))
	for block := range uint32(cutBlocks) {
		if block%4 != 0 {
			c.store(s, 2, "after", block)
		}
	}
	c.syncTables()
	run(c.t, "cp", "--sparse=always", image, image+afterCut)
	c.must(s.Close())
}

// syncTables makes the headers and tables of all chunk files durable, and no data.
func (c *cutStore) syncTables() {
	c.must(filepath.WalkDir(filepath.Join(c.at, "chunks"), func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		return unix.SyncFileRange(int(f.Fd()), 0, chunk.HeaderSize+chunk.TableSize(256),
			unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
	}))
}

func (c *cutStore) check() {
	s, err := store.Open(disk.OS{}, c.at, store.Options{})
	c.must(err)
	defer s.Close()
	c.must(s.ClearUnverified(cutChunk, 1, 0, false, func(_, _ uint32) store.Answer { return store.Answer{} }))
	after := 0
	for block := range uint32(cutBlocks) {
		codes := make([]uint32, 1)
		got, err := s.Read(cutChunk, storeapi.Access{Epoch: 1, Version: 1, Layer: 2}, block*chunk.BlockSize, chunk.BlockSize, codes, nil)
		c.must(err)
		switch {
		case bytes.Equal(got, c.data("after", block)):
			after++
		case block%4 == 0 || !bytes.Equal(got, c.data("before", block)):
			c.t.Errorf("block %d is neither as before nor as after: %.32q", block, got)
		}
	}
	c.t.Logf("%d of %d blocks are as after", after, cutBlocks)
}
