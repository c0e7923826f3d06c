package ploop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Format is how a new disk is stored.
type Format struct {
	image.Geometry
	Raw          bool // the plain contents of the disk
	Preallocated bool // all space is taken at once
}

// Create makes a disk with one image, which must not exist, and its descriptor. contents, if it is
// not nil, fills the disk. The image gets its name, and then its descriptor, when that is done. If
// something fails, nothing is left.
func Create(files Files, name, file string, format Format, contents func(*image.Disk) error) error {
	return describeNew(files, name, file, func(t *Tree) error {
		if err := CreateImage(files, file, format, contents); err != nil {
			return err
		}
		return t.describe(file, format.Raw, format.Cluster, format.Preallocated)
	})
}

// CreateImage makes an image, which must not exist, without a descriptor. It gets its name when
// contents, if that is not nil, has filled it.
func CreateImage(files Files, file string, format Format, contents func(*image.Disk) error) error {
	return createWhole(files, file, func(f image.File) error { return fill(f, format, contents) })
}

// ReceiveImage makes an image, which must not exist, of what image.Disk.Send has written. It gets
// its name when it is whole.
func ReceiveImage(ctx context.Context, files Files, file string, r io.Reader) error {
	return createWhole(files, file, func(f image.File) error { return errors.Join(image.Receive(ctx, f, r), f.Close()) })
}

// createWhole makes a file, which gets its name when write has filled and closed it.
func createWhole(files Files, file string, write func(image.File) error) error {
	t := &Tree{files: files}
	if err := t.absent(file); err != nil {
		return err
	}
	unfinished := file + ".partial"
	if there, err := t.exists(unfinished); err != nil {
		return err // somebody writes it
	} else if there { // its command was killed
		if err := files.Remove(unfinished); err != nil {
			return err
		}
	}
	f, err := files.Create(unfinished, "")
	if err != nil {
		return err
	}
	if err := write(f); err != nil {
		return errors.Join(err, files.Remove(unfinished))
	}
	if err := files.Rename(unfinished, file); err != nil {
		return err
	}
	return files.Sync()
}

// absent fails if there is a file.
func (t *Tree) absent(file string) error {
	there, err := t.exists(file)
	if err == nil && there {
		err = fmt.Errorf("%s: %w", file, fs.ErrExist)
	}
	return err
}

func (t *Tree) exists(file string) (bool, error) {
	f, err := t.files.Open(file, false)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	}
	return true, f.Close()
}

// Restore makes a descriptor for an image that has lost its own. raw: the image has the plain
// contents of a disk, in clusters of the given size.
func Restore(files Files, name, file string, raw bool, cluster int64) error {
	return describeNew(files, name, file, func(t *Tree) error { return t.describe(file, raw, cluster, false) })
}

// describeNew calls do for a disk that has no descriptor yet, and whose image is file.
func describeNew(files Files, name, file string, do func(*Tree) error) error {
	if err := descriptor.CheckFile(file); err != nil {
		return err
	}
	t, err := lockTree(files, name)
	if err != nil {
		return err
	}
	defer t.unlock()
	t.isNew = true
	if err := t.absent(name); err != nil {
		return err
	}
	return do(t)
}

// fill writes an image of a format, and closes the file.
func fill(f image.File, format Format, contents func(*image.Disk) error) (err error) {
	o := image.Options{}
	if format.Raw {
		o.RawCluster = format.Cluster
		err = f.Truncate(format.Rounded())
	} else {
		err = image.Create(f, format.Geometry)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	d, err := image.Open([]image.File{f}, o)
	if err != nil {
		return err
	}
	if format.Preallocated && !format.Raw {
		err = d.Preallocate()
	}
	if err == nil && contents != nil {
		err = contents(d)
	}
	return errors.Join(err, d.Close())
}

// describe writes the descriptor of a disk that has one image.
func (t *Tree) describe(file string, raw bool, cluster int64, preallocated bool) error {
	t.Descriptor = &descriptor.Descriptor{Raw: raw, Cluster: cluster, Preallocated: preallocated, States: []descriptor.State{
		{ID: descriptor.Top, Parent: descriptor.None, File: file},
	}}
	d, err := t.Disk(descriptor.Top, false)
	if err != nil {
		return err
	}
	defer d.Close()
	next := t.Clone()
	measure(next, d)
	return t.save(next)
}
