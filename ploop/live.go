package ploop

import (
	"context"
	"errors"
	"fmt"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// ResizeLive changes the size of the top, which is open here.
func (t *Tree) ResizeLive(top *image.Disk, size int64) error {
	if size > 0 && size < t.Size {
		smaller := t.Clone()
		smaller.Size = size
		if err := t.save(smaller); err != nil {
			return err
		}
	}
	next := t.Clone()
	err := top.Resize(size)
	measure(next, top)
	return errors.Join(err, t.save(next))
}

// SnapshotLive keeps the present contents of the top, which is open here, as a snapshot.
func (t *Tree) SnapshotLive(top *image.Disk, id descriptor.GUID) error {
	next, file, err := t.above(id)
	if err != nil {
		return err
	}
	measure(next, top)
	if err := next.Check(); err != nil {
		return err
	}
	f, err := t.createTop(file)
	if err != nil {
		return err
	}
	if err := image.Create(f, geometryAbove(top)); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := t.files.Sync(); err != nil {
		return errors.Join(err, f.Close())
	}
	return top.Push(f, func() (bool, error) {
		err := t.save(next)
		return t.Find(descriptor.Top).File == file, err
	})
}

// above returns a descriptor in which the present top is the snapshot id, below a top that is
// stored in a new file.
func (t *Tree) above(id descriptor.GUID) (next *descriptor.Descriptor, file string, err error) {
	if err := t.free(id); err != nil {
		return nil, "", err
	}
	next = t.Clone()
	if err := next.Rename(descriptor.Top, id); err != nil {
		return nil, "", err
	}
	next.Find(id).RawSize = t.Size
	file, err = addTop(next, id)
	return next, file, err
}

// DeleteLive deletes the snapshot on which the top stands, while that is open here. It takes the
// snapshot's place in the files, which may take long; top can be used meanwhile.
func (t *Tree) DeleteLive(ctx context.Context, top *image.Disk, id descriptor.GUID) error {
	if t.Find(id) == nil {
		return fmt.Errorf("%s: %w", id, ErrNoSnapshot)
	}
	s := *t.Find(id)
	if children := t.Children(id); len(children) != 1 || children[0] != descriptor.Top {
		return fmt.Errorf("%w: other snapshots depend on %s", ErrNotNow, id)
	}
	if err := t.markForMerge(id, top.Size()); err != nil {
		return err
	}
	old := t.Find(descriptor.Top).File
	next := t.Clone()
	next.Remove(id)
	next.Find(descriptor.Top).File = s.File
	hasReader := false
	open := func(write bool) (*image.Disk, error) {
		d, err := t.open(id, write)
		hasReader = hasReader || write && errors.Is(err, image.ErrBusy)
		return d, err
	}
	err := top.Drain(ctx, open, func() error { return t.save(next) })
	if hasReader { // after any other failure, the snapshot may have data of the top
		back := t.Clone()
		back.Find(id).Temporary, back.Find(id).RawSize = s.Temporary, s.RawSize
		return errors.Join(err, t.save(back))
	}
	if err != nil {
		return err
	}
	return t.remove(old)
}
