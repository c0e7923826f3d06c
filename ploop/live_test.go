package ploop

import (
	"errors"
	"testing"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// busyFiles fails one rename, or each attempt to open an image for writing. A cluster reports a
// timeout with the same error as an image that is in use.
type busyFiles struct {
	Files
	failedRename int // counts down to the rename that fails
	readOnly     string
}

func (f *busyFiles) Open(name string, write bool) (image.File, error) {
	if write && name == f.readOnly {
		return nil, image.ErrBusy
	}
	return f.Files.Open(name, write)
}

func (f *busyFiles) Rename(from, to string) error {
	if f.failedRename--; f.failedRename == 0 {
		return image.ErrBusy
	}
	return f.Files.Rename(from, to)
}

func TestAFailedLiveDeletionKeepsASnapshotOnlyIfItIsUnchanged(t *testing.T) {
	for name, test := range map[string]struct {
		fault busyFiles
		kept  bool
	}{
		"the snapshot has a reader": {busyFiles{readOnly: "root.hds"}, true},
		"the commit times out":      {busyFiles{failedRename: 2}, false},
	} {
		t.Run(name, func(t *testing.T) {
			l, id := newLab(t, 1), descriptor.NewGUID()
			l.want[id] = l.want[descriptor.Top].Clone()
			tree := l.open()
			if err := errors.Join(tree.Snapshot(id), l.write(tree)); err != nil {
				t.Fatal(err)
			}
			test.fault.Files = tree.files
			tree.files = &test.fault
			top, err := tree.Disk(descriptor.Top, true)
			if err != nil {
				t.Fatal(err)
			}
			if err := tree.DeleteLive(t.Context(), top, id); !errors.Is(err, image.ErrBusy) {
				t.Fatalf("the deletion returned %v", err)
			}
			if err := top.Close(); err != nil {
				t.Fatal(err)
			}
			tree.Close()
			if !test.kept {
				delete(l.want, id)
			}
			l.check(l.want, false)
		})
	}
}
