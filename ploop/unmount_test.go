package ploop

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pstorage/internal/opendir"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// A rename stands for a lazy unmount, after which the path leads to another directory.
func TestNoDescriptorIsSavedAfterAnUnmount(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	format := Format{Geometry: image.Geometry{Version: 2, Size: 8 << 20, Cluster: image.DefaultCluster}}
	for _, at := range []string{dir, other} {
		if err := Create(Folder(at), descriptor.Name, "root.hds", format, nil); err != nil {
			t.Fatal(err)
		}
	}
	tree, err := Open(Folder(dir), descriptor.Name, dir)
	if err := errors.Join(err, os.Rename(dir, filepath.Join(t.TempDir(), "share")), os.Rename(other, dir)); err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	if err := tree.save(tree.Descriptor); !errors.Is(err, opendir.ErrMoved) {
		t.Errorf("got %v", err)
	}
}
