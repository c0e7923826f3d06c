package fuse

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// The tests here make the system calls for which the shell has no command.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f
}

func TestAMemoryMapAndWritesSeeEachOther(t *testing.T) {
	_, dir := mountedAt(t)
	f := open(t, filepath.Join(dir, "f"))
	_, err := f.WriteAt([]byte("written"), 5000)
	must(t, err)
	memory, err := unix.Mmap(int(f.Fd()), 0, 5007, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if errors.Is(err, unix.ENODEV) {
		t.Skip("shared memory maps need Linux 6.6")
	}
	must(t, err)
	defer func() { must(t, unix.Munmap(memory)) }()
	copy(memory[4994:], "mapped")
	_, err = f.WriteAt([]byte("W"), 5000)
	must(t, err)
	all, err := os.ReadFile(f.Name())
	must(t, err)
	if want := "mappedWritten"; string(all[4994:]) != want || string(memory[4994:]) != want {
		t.Errorf("the file has %q, and the map %q", all[4994:], memory[4994:])
	}
}

// QEMU keeps a second guest of the same host from a disk by such locks.
func TestLocksOfRangesExcludeEachOther(t *testing.T) {
	_, dir := mountedAt(t)
	one, other := open(t, filepath.Join(dir, "f")), open(t, filepath.Join(dir, "f"))
	lock := func(f *os.File, at int64) error {
		return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: at, Len: 1})
	}
	must(t, errors.Join(lock(one, 100), lock(other, 101)))
	if err := lock(other, 100); !errors.Is(err, unix.EAGAIN) {
		t.Errorf("a second lock of the same byte: %v", err)
	}
}

func TestExtendedAttributesComeAndGo(t *testing.T) {
	_, dir := mountedAt(t)
	path, buffer := open(t, filepath.Join(dir, "f")).Name(), make([]byte, 100)
	must(t, unix.Setxattr(path, "user.a", []byte("value"), unix.XATTR_CREATE))
	if n, err := unix.Getxattr(path, "user.a", buffer); err != nil || string(buffer[:n]) != "value" {
		t.Errorf("value: %q, %v", buffer, err)
	}
	if n, err := unix.Listxattr(path, buffer); err != nil || string(buffer[:n]) != "user.a\x00" {
		t.Errorf("names: %q, %v", buffer, err)
	}
	must(t, unix.Removexattr(path, "user.a"))
	if _, err := unix.Getxattr(path, "user.a", buffer); !errors.Is(err, unix.ENODATA) {
		t.Errorf("after the removal: %v", err)
	}
}

func TestAListingDoesNotBringRemovedFilesBack(t *testing.T) {
	run, dir := mountedAt(t)
	const count = 300 // more than one answer to the kernel has room for
	run(fmt.Sprintf("seq -f %%0100g %d | xargs touch", count))
	folder, err := os.Open(dir)
	must(t, err)
	defer folder.Close()
	_, err = folder.Readdirnames(1)
	must(t, err)
	last := filepath.Join(dir, fmt.Sprintf("%0100d", count))
	must(t, os.Remove(last))
	rest, err := folder.Readdirnames(0)
	must(t, err)
	if _, err := os.Stat(last); len(rest) != count-2 || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%d more names, want %d; the removed file: %v", len(rest), count-2, err)
	}
}
