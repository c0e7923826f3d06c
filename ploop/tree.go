package ploop

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/internal/opendir"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Errors that callers handle differently, besides those of the packages image and descriptor.
var (
	// ErrNoSnapshot: there is no such snapshot.
	ErrNoSnapshot = errors.New("no such snapshot")
	// ErrNotNow: the tree is not of a shape in which that can be done.
	ErrNotNow = errors.New("operation not possible")
)

// Tree is a disk with its snapshots.
type Tree struct {
	*descriptor.Descriptor

	files  Files
	name   string // of the descriptor
	isNew  bool   // the descriptor does not exist yet
	lazy   bool   // as image.Options.Lazy
	unlock func()
	// inPlace fails if the directory of the files was unmounted since it was locked. It may be nil.
	inPlace func() error
}

// lockTree returns a tree without a descriptor.
func lockTree(files Files, name string) (t *Tree, err error) {
	t = &Tree{files: files, name: name}
	if t.unlock, err = files.Lock(); err != nil {
		return nil, err
	}
	if folder, isLocal := files.(Folder); isLocal {
		if t.inPlace, err = opendir.Watch(filepath.Clean(string(folder))); err != nil {
			t.unlock()
			return nil, err
		}
	}
	return t, nil
}

func (t *Tree) checkInPlace() error {
	if t.inPlace == nil {
		return nil
	}
	return t.inPlace()
}

// Open opens the disk of a descriptor. dir is the folder's absolute path, if it has one.
func Open(files Files, name, dir string) (*Tree, error) {
	t, err := lockTree(files, name)
	if err != nil {
		return nil, err
	}
	if err := t.read(dir); err != nil {
		t.unlock()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return t, nil
}

func (t *Tree) read(dir string) (err error) {
	// A process that was killed may have renamed the descriptor, and not made that durable. What is
	// written from now on would be lost with it.
	if err := t.files.Sync(); err != nil {
		return err
	}
	t.Descriptor, err = Read(t.files, t.name, dir)
	return err
}

// Read reads the descriptor of a disk, which may be in use, and may change at any time.
func Read(files Files, name, dir string) (*descriptor.Descriptor, error) {
	f, err := files.Open(name, false)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(size, descriptor.MaxLength+1)) // Parse refuses the longer one
	if _, err := f.ReadAt(b, 0); err != nil {
		return nil, err
	}
	return descriptor.Parse(b, dir)
}

// Close lets others change the disk.
func (t *Tree) Close() { t.unlock() }

// save replaces the descriptor.
func (t *Tree) save(d *descriptor.Descriptor) error {
	if err := errors.Join(t.changeable(), d.Check(), t.checkInPlace()); err != nil {
		return err
	}
	text := d.Marshal()
	if len(text) > descriptor.MaxLength {
		return fmt.Errorf("%w: the descriptor would be larger than %d MiB; delete snapshots", ErrNotNow, descriptor.MaxLength>>20)
	}
	temporary := t.name + ".tmp"
	if err := t.removeLeftover(temporary); err != nil {
		return err
	}
	like := t.name
	if t.isNew {
		like = d.Find(descriptor.Top).File
	}
	f, err := t.files.Create(temporary, like)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(text, 0)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := t.files.Rename(temporary, t.name); err != nil {
		return err
	}
	t.Descriptor = d
	return errors.Join(t.files.Sync(), t.checkInPlace())
}

// removeLeftover removes the temporary file of an interrupted command, unless it is an image.
func (t *Tree) removeLeftover(name string) error {
	if slices.ContainsFunc(t.States, func(s descriptor.State) bool { return s.File == name }) {
		return fmt.Errorf("%w: the image name %s is reserved for temporary files; rename the image", ErrNotNow, name)
	}
	return t.removeIfThere(name)
}

func (t *Tree) removeIfThere(name string) error {
	if err := t.files.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Disk opens the disk as it is in a state. Only the top can be written to.
func (t *Tree) Disk(id descriptor.GUID, write bool) (*image.Disk, error) {
	if s := t.Find(id); s != nil && s.Temporary != "" {
		return nil, fmt.Errorf("%s is retained only because other snapshots depend on it: %w", id, ErrNoSnapshot)
	}
	d, err := t.open(id, write)
	if err != nil || id != descriptor.Top {
		return d, err
	}
	return complete(d, t.Find(id).File, t.Size)
}

// Device is Disk for a front end, whose clients may only read. It leaves the images as they are
// until the first write.
func (t *Tree) Device(id descriptor.GUID, write bool) (block.Device, error) {
	t.lazy = true
	defer func() { t.lazy = false }()
	d, err := t.Disk(id, write)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// open opens the images of a state, which may be temporary.
func (t *Tree) open(id descriptor.GUID, write bool) (*image.Disk, error) {
	if t.Find(id) == nil {
		return nil, fmt.Errorf("%s: %w", id, ErrNoSnapshot)
	}
	chain, err := t.Chain(id)
	if err != nil {
		return nil, err
	}
	if t.Split() && write {
		return nil, t.changeable()
	}
	if t.Split() {
		return t.openSplit(chain)
	}
	var names []string
	for _, s := range chain {
		names = append(names, s.File)
	}
	return t.openImages(names, t.options(!write, true))
}

// openImages opens images that make a disk, the lowest one first.
func (t *Tree) openImages(names []string, o image.Options) (*image.Disk, error) {
	var files []image.File
	for i, name := range names {
		f, err := t.files.Open(name, !o.ReadOnly && i == len(names)-1)
		if err == nil {
			files, err = append(files, f), t.checkRawSize(name, f)
		}
		if err != nil {
			for _, f := range files {
				f.Close()
			}
			return nil, err
		}
	}
	return image.Open(files, o)
}

// options returns how images are opened. lowest: the first of them is the lowest one.
func (t *Tree) options(readOnly, lowest bool) image.Options {
	o := image.Options{ReadOnly: readOnly, Lazy: t.lazy}
	if t.Raw && lowest {
		o.RawCluster = t.Cluster
	}
	return o
}
