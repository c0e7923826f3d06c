package ploop

import (
	"cmp"
	"errors"
	"fmt"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Snapshot keeps the present contents of the disk as a snapshot with the given GUID.
func (t *Tree) Snapshot(id descriptor.GUID) error {
	next, file, err := t.above(id)
	if err != nil {
		return err
	}
	old, err := t.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	return errors.Join(t.newTop(next, file, old), old.Close())
}

// free checks that a GUID can be given to a new snapshot.
func (t *Tree) free(id descriptor.GUID) error {
	if t.Find(id) != nil || id == descriptor.None || id == descriptor.Top {
		return fmt.Errorf("%w: snapshot %s already exists", ErrNotNow, id)
	}
	return nil
}

// addTop adds a top above a state to a descriptor, and returns the name of its file.
func addTop(next *descriptor.Descriptor, parent descriptor.GUID) (file string, err error) {
	chain, err := next.Chain(parent)
	if err != nil {
		return "", err
	}
	file = chain[0].File + "." + string(descriptor.NewGUID())
	next.States = append(next.States, descriptor.State{ID: descriptor.Top, Parent: parent, File: file})
	return file, nil
}

// geometryAbove returns how an empty image above a disk is made.
func geometryAbove(below *image.Disk) image.Geometry {
	g := image.Geometry{Version: below.Header().Version, Size: below.Size(), Cluster: below.Header().Cluster, Exact: true}
	if g.Version == 0 { // a raw file
		g.Version = 2
	}
	return g
}

// newTop makes an empty top above a disk, and then saves the descriptor that names it.
func (t *Tree) newTop(next *descriptor.Descriptor, file string, below *image.Disk) error {
	measure(next, below)
	if err := next.Check(); err != nil {
		return err
	}
	if err := t.create(file, geometryAbove(below), below); err != nil {
		return err
	}
	return t.save(next)
}

// createTop creates the file of the next top, for the users of the present one.
func (t *Tree) createTop(file string) (image.File, error) {
	return t.files.Create(file, t.Find(descriptor.Top).File)
}

// create makes an empty image that takes over the bitmaps of another disk, unless that is nil.
func (t *Tree) create(file string, g image.Geometry, from *image.Disk) error {
	f, err := t.createTop(file)
	if err != nil {
		return err
	}
	if err := image.Create(f, g); err != nil {
		return errors.Join(err, f.Close())
	}
	d, err := image.Open([]image.File{f}, image.Options{})
	if err != nil {
		return err
	}
	if from != nil {
		d.TakeBitmaps(from)
	}
	if err := d.Close(); err != nil {
		return err
	}
	return t.files.Sync()
}

// Switch makes the disk what it was in a snapshot, and drops its present contents.
func (t *Tree) Switch(id descriptor.GUID) error {
	if err := t.changeable(); err != nil {
		return err
	}
	if id == descriptor.Top {
		return fmt.Errorf("%w: that is the current state of the disk", ErrNotNow)
	}
	below, err := t.Disk(id, false)
	if err != nil {
		return err
	}
	defer below.Close()
	for _, b := range below.Bitmaps() { // a crash may have left some; they do not know of this change
		below.RemoveBitmap(b.ID)
	}
	old := t.Find(descriptor.Top).File
	if err := t.unused(old); err != nil {
		return err
	}
	next := t.Clone()
	next.Remove(descriptor.Top)
	next.Rollbacks++
	file, err := addTop(next, id)
	if err != nil {
		return err
	}
	if err := t.newTop(next, file, below); err != nil {
		return err
	}
	if err := t.remove(old); err != nil {
		return err
	}
	return t.FinishMerges()
}

// unused fails if somebody uses an image.
func (t *Tree) unused(file string) error {
	f, err := t.files.Open(file, true)
	if err != nil {
		return err
	}
	return f.Close()
}

func (t *Tree) remove(file string) error {
	if err := t.removeIfThere(file); err != nil {
		return err
	}
	return t.files.Sync()
}

// Delete deletes a snapshot. What others need of it is merged with its child. With several children
// it stays, marked as temporary, until all but one of them are gone. The top can be deleted if its
// parent has no other child: then the parent becomes the top.
func (t *Tree) Delete(id descriptor.GUID) error {
	s := t.Find(id)
	if s == nil {
		return fmt.Errorf("%s: %w", id, ErrNoSnapshot)
	}
	var err error
	switch len(t.Children(id)) {
	case 0:
		err = t.deleteLast(*s)
	case 1:
		err = t.mergeUp(*s, "")
	default:
		err = t.mark(id)
	}
	if err != nil {
		return err
	}
	return t.FinishMerges()
}

// mark says that a state is no snapshot anymore.
func (t *Tree) mark(id descriptor.GUID) error { return t.markForMerge(id, t.Find(id).RawSize) }

// markForMerge is mark for a state whose image is about to get the size of the one above it.
func (t *Tree) markForMerge(id descriptor.GUID, size int64) error {
	next := t.Clone()
	s := next.Find(id)
	s.Temporary, s.RawSize = cmp.Or(s.Temporary, descriptor.Temporary), min(s.RawSize, size)
	if *s == *t.Find(id) {
		return nil
	}
	return t.save(next)
}

// deleteLast deletes a state on which no other depends.
func (t *Tree) deleteLast(s descriptor.State) error {
	if s.Parent == descriptor.None {
		return fmt.Errorf("%w: %s is the only image", ErrNotNow, s.ID)
	}
	if err := t.unused(s.File); err != nil {
		return err
	}
	next := t.Clone()
	next.Remove(s.ID)
	if s.ID == descriptor.Top {
		parent := t.Find(s.Parent)
		if len(t.Children(s.Parent)) > 1 || parent.Temporary != "" {
			return fmt.Errorf("%w: other snapshots depend on the parent of the top image", ErrNotNow)
		}
		if err := errors.Join(next.Rename(s.Parent, descriptor.Top), t.measureState(next, *parent)); err != nil {
			return err
		}
		next.Rollbacks++
	}
	if err := t.save(next); err != nil {
		return err
	}
	return t.remove(s.File)
}

// Merge merges a state with its parent, whose GUID is lost. into is the name of a new image for
// both; if it is empty, the parent's is used.
func (t *Tree) Merge(id descriptor.GUID, into string) error {
	s := t.Find(id)
	if s == nil {
		return fmt.Errorf("%s: %w", id, ErrNoSnapshot)
	}
	parent := t.Find(s.Parent)
	if parent == nil {
		return fmt.Errorf("%w: %s has no parent", ErrNotNow, id)
	}
	if n := len(t.Children(parent.ID)); n != 1 {
		return fmt.Errorf("%w: %d snapshots depend on %s", ErrNotNow, n, parent.ID)
	}
	if err := t.mergeUp(*parent, into); err != nil {
		return err
	}
	return t.FinishMerges()
}

// FinishMerges deletes the states that are only kept for others, as far as that is possible now. So
// it completes merges that were interrupted.
func (t *Tree) FinishMerges() error {
	for _, s := range t.States {
		if s.Temporary == "" {
			continue
		}
		switch len(t.Children(s.ID)) {
		case 0:
			if err := t.deleteLast(s); err != nil {
				return err
			}
			return t.FinishMerges()
		case 1:
			if err := t.mergeUp(s, ""); err != nil {
				return err
			}
			return t.FinishMerges()
		}
	}
	return nil
}

// mergeUp merges a state that has one child with that child, which keeps its GUID.
func (t *Tree) mergeUp(lower descriptor.State, into string) error {
	if err := t.changeable(); err != nil {
		return err
	}
	upper := *t.Find(t.Children(lower.ID)[0])
	if err := t.unused(upper.File); err != nil {
		return err
	}
	if t.IsRawSnapshot(lower) { // the merge would pad a truncated image
		if _, err := t.ImageSize(lower); err != nil {
			return err
		}
	}
	size, err := t.ImageSize(upper)
	if err != nil {
		return err
	}
	file := lower.File
	if into != "" {
		file = into
		if err := descriptor.CheckFile(into); err != nil {
			return err
		}
		if err := t.copy(lower, into, 0); err != nil {
			return err
		}
	} else if err := t.markForMerge(lower.ID, size); err != nil {
		return err
	}
	if err := t.mergeFiles(file, upper, lower.Parent == descriptor.None); err != nil {
		return err
	}
	next := t.Clone()
	next.Remove(lower.ID)
	next.Find(upper.ID).File, next.Find(upper.ID).RawSize = file, size
	if err := t.save(next); err != nil {
		return err
	}
	if into != "" {
		if err := t.remove(lower.File); err != nil {
			return err
		}
	}
	return t.remove(upper.File)
}

func (t *Tree) mergeFiles(lower string, upper descriptor.State, lowest bool) error {
	f, err := t.files.Open(lower, true)
	if err != nil {
		return err
	}
	d, err := image.Open([]image.File{f}, t.options(false, lowest))
	if err != nil {
		return err
	}
	u, err := t.one(upper)
	if err == nil {
		err = d.Merge(u, lowest)
	}
	return errors.Join(err, d.Close())
}
