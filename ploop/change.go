package ploop

import (
	"errors"
	"fmt"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// SetVersion converts all images to version 1 or 2 of the format. If it is interrupted, some are
// converted: the disk can be used, and SetVersion can be called again.
func (t *Tree) SetVersion(version int) error {
	if err := t.changeable(); err != nil {
		return err
	}
	for _, s := range t.States {
		if t.Raw && s.Parent == descriptor.None {
			return fmt.Errorf("%w: %s is a raw image", ErrNotNow, s.File)
		}
		if err := t.unused(s.File); err != nil {
			return err
		}
		temporary := s.File + ".tmp"
		if err := t.removeLeftover(temporary); err != nil {
			return err
		}
		if err := t.copy(s, temporary, version); err != nil {
			return err
		}
		if err := t.files.Rename(temporary, s.File); err != nil {
			return err
		}
		if err := t.files.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// copy copies one image of the tree to a new file of the given version; 0: as it is.
func (t *Tree) copy(s descriptor.State, to string, version int) error {
	d, err := t.one(s)
	if err != nil {
		return err
	}
	g := image.Geometry{Version: version, Size: d.Size(), Cluster: d.Header().Cluster, Exact: true}
	if version == 0 {
		g.Version = d.Header().Version
	}
	if err := d.Close(); err != nil {
		return err
	}
	return t.copyInto(s, to, Format{Geometry: g, Raw: t.Raw && s.Parent == descriptor.None && version == 0})
}

// one opens the image of a state without those below it, to read it.
func (t *Tree) one(s descriptor.State) (*image.Disk, error) {
	return t.openImages([]string{s.File}, t.options(true, s.Parent == descriptor.None))
}

// copyInto copies one image to a new file.
func (t *Tree) copyInto(s descriptor.State, to string, format Format) error {
	preallocated := format.Preallocated
	format.Preallocated = false // later, as zeros are left out here
	f, err := t.files.Create(to, s.File)
	if err != nil {
		return err
	}
	err = fill(f, format, func(d *image.Disk) error {
		from, err := t.one(s)
		if err == nil {
			err = d.Merge(from, s.Parent == descriptor.None)
		}
		if err == nil && preallocated {
			err = d.Preallocate()
		}
		return err
	})
	return errors.Join(err, t.files.Sync())
}

// SetFormat converts the disk to the plain contents in a file, or back, or takes or stops taking
// all of its space at once. The plain contents have no snapshots. The image gets a new name if it
// is written anew.
func (t *Tree) SetFormat(raw, preallocated bool) error {
	if err := t.changeable(); err != nil {
		return err
	}
	if err := t.checkTop(); err != nil {
		return err
	}
	top := *t.Find(descriptor.Top)
	next := t.Clone()
	next.Raw, next.Preallocated = raw, preallocated
	if raw == t.Raw {
		if preallocated {
			if err := t.preallocate(); err != nil {
				return err
			}
		}
		return t.save(next)
	}
	if len(t.States) > 1 {
		return fmt.Errorf("%w: the disk has snapshots", ErrNotNow)
	}
	if err := t.unused(top.File); err != nil {
		return err
	}
	file := top.File + "." + string(descriptor.NewGUID())
	if err := t.measureState(next, top); err != nil {
		return err
	}
	g := image.Geometry{Version: 2, Size: next.Size, Cluster: next.Cluster, Exact: true}
	if err := t.copyInto(top, file, Format{Geometry: g, Raw: raw, Preallocated: preallocated}); err != nil {
		return err
	}
	next.Find(descriptor.Top).File = file
	if err := t.save(next); err != nil {
		return err
	}
	return t.remove(top.File)
}

func (t *Tree) preallocate() error {
	d, err := t.Disk(descriptor.Top, true)
	if err != nil {
		return err
	}
	return errors.Join(d.Preallocate(), d.Close())
}
