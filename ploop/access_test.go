package ploop

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// readerACL is user::rw-, user:4242:r--, group::---, mask::r--, other::--- as an attribute.
const readerACL = "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\x92\x10\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

// shareDisk creates a disk without a lock file. If the test runs as root, it is another user's.
func shareDisk(t *testing.T) Folder {
	dir := t.TempDir()
	newLabIn(t, 1, Folder(dir))
	images, text := filepath.Join(dir, "root.hds"), filepath.Join(dir, descriptor.Name)
	err := errors.Join(os.Remove(text+".lck"), os.Chmod(images, 0o660), os.Chmod(text, 0o664))
	if os.Geteuid() == 0 {
		err = errors.Join(err, os.Chown(images, 1234, 5678), os.Chown(text, 1234, 8765))
	}
	if err != nil {
		t.Fatal(err)
	}
	return Folder(dir)
}

func accessTo(t *testing.T, dir Folder, name string) access {
	t.Helper()
	a, err := dir.accessOf(name)
	if a == nil {
		t.Fatalf("%s: missing or unreadable: %v", name, err)
	}
	return *a
}

func TestChangesKeepOwnerAndPermissions(t *testing.T) {
	id := descriptor.NewGUID()
	for name, change := range map[string]func(*Tree) error{
		"snapshot": func(d *Tree) error { return d.Snapshot(id) },
		"rollback": func(d *Tree) error { return errors.Join(d.Snapshot(id), d.Switch(id)) },
		"merge":    func(d *Tree) error { return errors.Join(d.Snapshot(id), d.Merge(descriptor.Top, "new.hds")) },
		"resize":   func(d *Tree) error { return d.Resize(2 * size) },
		"version":  func(d *Tree) error { return d.SetVersion(1) },
		"format":   func(d *Tree) error { return d.SetFormat(true, false) },
		"live": func(d *Tree) error {
			return withTop(d, func(top *image.Disk) error { return d.SnapshotLive(top, id) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := shareDisk(t)
			if name == "snapshot" { // a file system without ACLs leaves the mode to compare
				_ = unix.Setxattr(filepath.Join(string(dir), "root.hds"), aclAttribute, []byte(readerACL), 0)
			}
			images, text := accessTo(t, dir, "root.hds"), accessTo(t, dir, descriptor.Name)
			tree := (&lab{t: t, files: dir}).open()
			defer tree.Close()
			if err := change(tree); err != nil {
				t.Fatal(err)
			}
			want := map[string]access{descriptor.Name: text, descriptor.Name + ".lck": text}
			for _, s := range tree.States {
				want[s.File] = images
			}
			for file, want := range want {
				if got := accessTo(t, dir, file); !reflect.DeepEqual(got, want) {
					t.Errorf("%s: %+v, want %+v", file, got, want)
				}
			}
		})
	}
}

func withTop(t *Tree, do func(*image.Disk) error) error {
	top, err := t.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	return errors.Join(do(top), top.Close())
}

func TestARestoredDescriptorIsAccessibleLikeItsImage(t *testing.T) {
	dir := shareDisk(t)
	if err := errors.Join(dir.Remove(descriptor.Name), Restore(dir, descriptor.Name, "root.hds", false, 0)); err != nil {
		t.Fatal(err)
	}
	if got, want := accessTo(t, dir, descriptor.Name), accessTo(t, dir, "root.hds"); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
