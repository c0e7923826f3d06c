package ploop

import (
	"errors"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Draft is an image above the top that the descriptor does not name. What is written to it becomes
// a part of the disk all at once, or not at all. That makes programs safe to use that a crash must
// not interrupt, such as resize2fs. The Tree has to stay open until Commit or Discard.
type Draft struct {
	// Images are the names of the files that make the changed disk, the lowest one first.
	Images []string

	tree *Tree
}

// Draft begins a draft of a disk that nobody uses. It replaces one that a crash has left.
func (t *Tree) Draft() (*Draft, error) {
	chain, err := t.Chain(descriptor.Top)
	if err != nil {
		return nil, err
	}
	d := &Draft{tree: t}
	for _, s := range chain {
		d.Images = append(d.Images, s.File)
	}
	d.Images = append(d.Images, chain[0].File+".draft")
	top, err := t.Disk(descriptor.Top, true)
	if err != nil {
		return nil, err
	}
	g := geometryAbove(top)
	if err := errors.Join(top.Close(), t.removeLeftover(d.file())); err != nil {
		return nil, err
	}
	return d, t.create(d.file(), g, nil)
}

func (d *Draft) file() string { return d.Images[len(d.Images)-1] }

// with calls f with the changed disk, which nobody else may have open.
func (d *Draft) with(f func(*image.Disk) error) error {
	disk, err := d.tree.openImages(d.Images, d.tree.options(false, true))
	if err != nil {
		return err
	}
	return errors.Join(f(disk), disk.Close())
}

// Resize changes the size of the disk, in bytes.
func (d *Draft) Resize(size int64) error {
	return d.with(func(disk *image.Disk) error { return disk.Resize(size) })
}

// Discard leaves the disk as it was.
func (d *Draft) Discard() error { return d.tree.remove(d.file()) }

// Commit makes the draft the top, and merges it with the old one. Dirty bitmaps end with that: they
// do not know what the draft has changed.
func (d *Draft) Commit() error {
	t, old := d.tree, descriptor.NewGUID()
	next, file, err := t.above(old)
	if err != nil {
		return err
	}
	next.Find(old).Temporary = descriptor.Temporary
	err = d.with(func(disk *image.Disk) error {
		measure(next, disk)
		return next.Check()
	})
	if err != nil {
		return errors.Join(err, d.Discard())
	}
	if err := t.files.Rename(d.file(), file); err != nil {
		return err
	}
	if err := t.files.Sync(); err != nil {
		return err
	}
	if err := t.save(next); err != nil {
		return err
	}
	return t.FinishMerges()
}
