package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/internal/opendir"
)

// A rename stands for a lazy unmount, after which the path leads to an empty directory.
func TestAnOpenDirectoryGetsAllChangesAfterItsUnmount(t *testing.T) {
	path, moved := t.TempDir(), filepath.Join(t.TempDir(), "disk")
	dir, err := opendir.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	fsys := OS{Dir: dir}
	if err := errors.Join(os.Rename(path, moved), os.Mkdir(path, 0o700), fsys.MkdirAll(path+"/a/b")); err != nil {
		t.Fatal(err)
	}
	f, err := fsys.Create(path + "/a/b/new")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Close(), fsys.Rename(path+"/a/b/new", path+"/a/layer"), fsys.Remove(path+"/a/b"), fsys.SyncDir(path+"/a")); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(moved + "/a/layer"); err != nil {
		t.Error(err)
	}
	if hidden, _ := os.ReadDir(path); len(hidden) > 0 {
		t.Errorf("the bare mount point has %v", hidden)
	}
	if _, err := fsys.List(path + "/missing"); err == nil || !strings.Contains(err.Error(), path+"/missing") {
		t.Errorf("the error does not name the path: %v", err)
	}
}
