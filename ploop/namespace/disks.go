package namespace

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync"
	"syscall"

	"pstorage/blockstore/block"
	"pstorage/blockstore/files"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Names is the namespace of a cluster. *files.Client implements it.
type Names interface {
	files.Namespace
	Hold(ctx context.Context, id files.ID) (*files.Held, error)
}

// Disks has the images that a client uses.
type Disks struct {
	names  Names
	wanted block.Watchers

	mu     sync.Mutex
	images map[files.ID]*held
}

// New returns the disks of a namespace.
func New(names Names) *Disks { return &Disks{names: names, images: map[files.ID]*held{}} }

// IsDisk reports whether a path is that of a disk's descriptor. A disk has a folder of its own.
func IsDisk(name string) bool {
	return path.Base(name) == descriptor.Name && path.Dir(path.Clean("/"+name)) != "/"
}

// OnWanted has f called when another client asks for one of the images in use here, until stop is
// called. f must not block.
func (d *Disks) OnWanted(f func()) (stop func()) { return d.wanted.Add(f) }

// InUse reports whether any image is in use here.
func (d *Disks) InUse() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.images) > 0
}

// Uses reports whether a file is an image that is in use here.
func (d *Disks) Uses(id files.ID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.images[id] != nil
}

// UsesState reports whether the image that a disk's descriptor names for a state is in use here.
func (d *Disks) UsesState(ctx context.Context, name string, id descriptor.GUID) (bool, error) {
	if uses, err := d.usesState(ctx, name, id); uses || ctx.Err() != nil {
		return uses, err
	}
	return d.usesState(ctx, name, id) // a live merge may have retired the image since the descriptor was read
}

func (d *Disks) usesState(ctx context.Context, name string, id descriptor.GUID) (bool, error) {
	described, directory, err := d.Describe(ctx, name)
	if err != nil {
		return false, err
	}
	state := described.Find(id)
	if state == nil {
		return false, fmt.Errorf("%s: %s: %w", name, id, ploop.ErrNoSnapshot)
	}
	file := described.Images(*state)[0].File
	info, err := d.find(ctx, directory, file)
	return err == nil && d.Uses(info.ID), named(file, err)
}

// find returns what a path leads to.
func (d *Disks) find(ctx context.Context, from files.ID, name string) (files.Info, error) {
	info := files.Info{ID: from, Kind: files.Folder}
	for part := range strings.SplitSeq(strings.Trim(path.Clean("/"+name), "/"), "/") {
		if part == "" {
			continue
		}
		if info.Kind != files.Folder {
			return info, syscall.ENOTDIR
		}
		var err error
		if info, err = d.names.Lookup(ctx, info.ID, part); err != nil {
			return info, err
		}
	}
	return info, nil
}

// Folder returns a folder of the namespace for the disk in it.
func (d *Disks) Folder(ctx context.Context, name string) (*Folder, error) {
	info, err := d.find(ctx, files.Root, name)
	if err == nil && info.Kind != files.Folder {
		err = syscall.ENOTDIR
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, files.Errno(err))
	}
	return &Folder{ctx, d, info.ID}, nil
}

// Describe reads the descriptor of a disk, which may be in use anywhere. folder is the number of
// its folder, which stays the same when that is renamed.
func (d *Disks) Describe(ctx context.Context, name string) (_ *descriptor.Descriptor, folder files.ID, err error) {
	f, err := d.Folder(ctx, path.Dir(name))
	if err != nil {
		return nil, 0, err
	}
	t, err := ploop.Read(f, path.Base(name), "")
	return t, f.id, err
}

// Open opens a disk as it is in a state.
func (d *Disks) Open(ctx context.Context, name string, id descriptor.GUID, write bool) (*image.Disk, error) {
	t, err := d.tree(ctx, name)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	return t.Disk(id, write)
}

// OpenDevice is Open for a front end. It leaves the images as they are until the first write.
func (d *Disks) OpenDevice(ctx context.Context, name string, id descriptor.GUID, write bool) (block.Device, error) {
	t, err := d.tree(ctx, name)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	return t.Device(id, write)
}

func (d *Disks) tree(ctx context.Context, name string) (*ploop.Tree, error) {
	f, err := d.Folder(ctx, path.Dir(name))
	if err != nil {
		return nil, err
	}
	return ploop.Open(f, path.Base(name), "")
}
