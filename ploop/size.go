package ploop

import (
	"errors"
	"fmt"
	"slices"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// The top image is never smaller than the descriptor says: a disk grows in its image first, and
// shrinks in its descriptor first. So a smaller image has been truncated or replaced. Images below
// the top can be of any size, since the disk may have been resized after their snapshots. The
// header of such an image reveals a truncation. A raw image has none, so the descriptor records its
// size when it becomes a snapshot, and that record shrinks before a merge shrinks the image.

// ErrTruncated means that an image is smaller than its descriptor says.
var ErrTruncated = fmt.Errorf("%w: it is smaller than the size in its descriptor", image.ErrDamaged)

// complete returns a disk if it has at least the given size, and closes it otherwise.
func complete(d *image.Disk, file string, size int64) (*image.Disk, error) {
	if d.Size() >= size {
		return d, nil
	}
	return nil, errors.Join(truncated(file, d.Size(), size), d.Close())
}

func truncated(file string, have, want int64) error {
	return fmt.Errorf("%s: %w (%d of %d bytes); restore it from a backup, or run ploop check -F to pad it with zeros",
		file, ErrTruncated, have, want)
}

// checkRawSize fails if f, which is the file of the given name, is a truncated raw snapshot.
func (t *Tree) checkRawSize(name string, f image.File) error {
	i := slices.IndexFunc(t.States, func(s descriptor.State) bool { return s.File == name && t.IsRawSnapshot(s) })
	if i < 0 {
		return nil
	}
	size, err := f.Size()
	if err == nil && size < t.States[i].RawSize {
		return truncated(name, size, t.States[i].RawSize)
	}
	return err
}

// ImageSize returns the size of the disk in the image of a state. It fails with ErrTruncated for a
// raw snapshot that is smaller than its record.
func (t *Tree) ImageSize(s descriptor.State) (int64, error) {
	d, err := t.one(s)
	if err != nil {
		return 0, err
	}
	return d.Size(), d.Close()
}

// ExtendRaw pads the truncated image of a raw snapshot with zeros.
func (t *Tree) ExtendRaw(s descriptor.State) error {
	f, err := t.files.Open(s.File, true)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && t.IsRawSnapshot(s) && size < s.RawSize {
		err = errors.Join(f.Truncate(s.RawSize), f.Sync())
	}
	return errors.Join(err, f.Close())
}

// Extend makes a truncated top image as large as the descriptor says. The rest reads as zeros.
func (t *Tree) Extend() error {
	if err := t.changeable(); err != nil {
		return err
	}
	d, err := t.open(descriptor.Top, true)
	if err != nil {
		return err
	}
	return errors.Join(d.ResizeExactly(max(t.Size, d.Size())), d.Close())
}

// measure puts the size of a disk into its descriptor.
func measure(to *descriptor.Descriptor, d *image.Disk) {
	to.Size, to.Cluster = d.Size(), d.Header().Cluster
}

// measureState puts the size of a state's image into a descriptor.
func (t *Tree) measureState(to *descriptor.Descriptor, s descriptor.State) error {
	d, err := t.one(s)
	if err != nil {
		return err
	}
	measure(to, d)
	return d.Close()
}

// checkTop fails if the top image is truncated. Changes that take the size from the image would
// hide that.
func (t *Tree) checkTop() error {
	top := *t.Find(descriptor.Top)
	d, err := t.one(top)
	if err == nil {
		d, err = complete(d, top.File, t.Size)
	}
	if err != nil {
		return err
	}
	return d.Close()
}
