package ploop

import (
	"os"
	"testing"

	"pstorage/ploop/descriptor"
)

var smallFormat = Format{Version: 2, Size: size, Cluster: cluster}

func TestNamesThatADescriptorCannotHoldAreRefused(t *testing.T) {
	tree, top := newLab(t, 1).open(), descriptor.Top
	if err := tree.Snapshot(descriptor.NewGUID()); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a ", " a", "a\n", "a\u00a0", "a\x01b", "a\xffb", descriptor.Name} {
		dir := t.TempDir()
		err := Create(Folder(dir), descriptor.Name, name, smallFormat, nil)
		if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 {
			t.Errorf("create %q: %v, left %v", name, err, left)
		}
		if tree.Merge(top, name) == nil {
			t.Fatalf("merged into %q", name)
		}
		if err := CreateImage(Folder(dir), name, smallFormat, nil); err != nil {
			t.Fatal(err)
		}
		if Restore(Folder(dir), descriptor.Name, name, false, 0) == nil {
			t.Errorf("restored a descriptor for %q", name)
		}
	}
}

func TestUnusualImageNamesAreKept(t *testing.T) {
	for _, name := range []string{"a b", "<a&b>", "диск.hds", "a\tb"} {
		dir := Folder(t.TempDir())
		if err := Create(dir, descriptor.Name, name, smallFormat, nil); err != nil {
			t.Fatal(err)
		}
		if d, err := Read(dir, descriptor.Name, ""); err != nil || d.States[0].File != name {
			t.Errorf("%q: %v, %v", name, d, err)
		}
	}
}
