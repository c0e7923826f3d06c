package ploop

import (
	"errors"

	"pstorage/ploop/descriptor"
)

// Resize changes the size of the disk. Snapshots keep theirs.
func (t *Tree) Resize(size int64) error {
	d, err := t.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	return errors.Join(t.ResizeLive(d, size), d.Close())
}
