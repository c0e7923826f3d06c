package objects_test

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"pstorage/backup/objects"
)

func TestDirectoryIsCreatedOnlyOnRequest(t *testing.T) {
	root := filepath.Join(t.TempDir(), "mount", "repository")
	allFail(t, open(t, objects.Location{URL: root}), objects.ErrNoBucket, "mounted")

	s := open(t, objects.Location{URL: root, Create: true})
	put(t, s, "a/a", "b/b")
	var last error
	for _, last = range s.List(t.Context(), "") {
		must(t, os.RemoveAll(root))
	}
	wantError(t, last, objects.ErrNoBucket, root)
	allFail(t, s, objects.ErrNoBucket, root)

	must(t, os.WriteFile(root, nil, 0o600))
	allFail(t, s, objects.ErrNoBucket, root)
}

func TestDirectoryRemovesAbandonedFiles(t *testing.T) {
	root := t.TempDir()
	temp := filepath.Join(root, ".tmp")
	must(t, os.Mkdir(temp, 0o700))
	for name, age := range map[string]time.Duration{"abandoned": 48 * time.Hour, "active": time.Hour} {
		must(t, os.WriteFile(filepath.Join(temp, name), nil, 0o600))
		must(t, os.Chtimes(filepath.Join(temp, name), time.Time{}, time.Now().Add(-age)))
	}
	s := open(t, objects.Location{URL: root})
	put(t, s, "a/b/c", "a/b/c")
	wantKeys(t, s, "", "a/b/c")
	wantKeys(t, s, ".tmp/")
	must(t, s.Delete(t.Context(), "a/b/c"))
	left, _ := filepath.Glob(root + "/*/*")
	if len(left) != 1 || filepath.Base(left[0]) != "active" {
		t.Errorf("the directory contains %q", left)
	}
}

func TestDirectoryListsOnlyObjects(t *testing.T) {
	root := t.TempDir()
	s := open(t, objects.Location{URL: root})
	must(t, os.Symlink(t.TempDir(), filepath.Join(root, "linked")))
	must(t, os.WriteFile(filepath.Join(root, ".nfs0001"), nil, 0o600))
	must(t, syscall.Mkfifo(filepath.Join(root, "fifo"), 0o600))
	put(t, s, "a/b", "a-b", "a0", "linked/a")
	wantKeys(t, s, "", "a-b", "a/b", "a0", "linked/a")
	wantKeys(t, s, "../")
	for _, key := range []string{"a", "fifo", "a0/b"} {
		_, err := s.Get(t.Context(), key)
		wantError(t, err, objects.ErrNotFound, "")
	}

	// A listing fails if it needs a directory that it cannot read, and only then.
	must(t, os.Symlink("unmounted", filepath.Join(root, "linked", "broken")))
	wantKeys(t, s, "a", "a-b", "a/b", "a0")
	wantError(t, operations["List"](t.Context(), s), nil, "broken")
}

func TestDirectoryRefusesAnOversizedFile(t *testing.T) {
	root := t.TempDir()
	s := open(t, objects.Location{URL: root})
	put(t, s, "a")
	must(t, os.Truncate(filepath.Join(root, "a"), 1<<40))
	wantError(t, operations["Get"](t.Context(), s), objects.ErrSize, "limit")
}

func TestDirectoryOnAFullOrReadOnlyFileSystem(t *testing.T) {
	root := t.TempDir()
	if err := syscall.Mount("tmpfs", root, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("cannot mount a small file system:", err)
	}
	defer syscall.Unmount(root, syscall.MNT_DETACH)
	s := open(t, objects.Location{URL: root})
	wantError(t, s.Put(t.Context(), "a", random(2<<20)), objects.ErrFull, "Free some space")
	wantKeys(t, s, "")
	must(t, s.Put(t.Context(), "a", random(900<<10))) // the failed attempt uses no space

	must(t, syscall.Mount("", root, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	wantError(t, s.Put(t.Context(), "b", nil), objects.ErrDenied, "read-only")
	wantError(t, s.Delete(t.Context(), "a"), objects.ErrDenied, "read-only")
	wantData(t, s, "a", random(900<<10))
}

// A rename stands for a lazy unmount, after which the path leads to an empty directory.
func TestDirectoryKeepsWorkingWhereItBegan(t *testing.T) {
	root, share := t.TempDir(), filepath.Join(t.TempDir(), "share")
	s := open(t, objects.Location{URL: root})
	put(t, s, "a/a", "a/b")
	must(t, os.Rename(root, share))
	must(t, os.Mkdir(root, 0o700))
	put(t, s, "b/c")
	must(t, s.Delete(t.Context(), "a/b"))
	wantKeys(t, s, "", "a/a", "b/c")
	wantKeys(t, open(t, objects.Location{URL: share}), "", "a/a", "b/c")

	must(t, s.(io.Closer).Close())
	allFail(t, s, fs.ErrClosed, root)
	if hidden, _ := os.ReadDir(root); len(hidden) > 0 {
		t.Errorf("the bare mount point has %v", hidden)
	}
}
