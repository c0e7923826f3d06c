package namespace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"syscall"

	"pstorage/blockstore/files"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Folder is a folder of the namespace, for one operation on the disk in it. It implements
// ploop.Files.
type Folder struct {
	ctx   context.Context // of the operation; files that are opened outlive it
	disks *Disks
	id    files.ID
}

var _ ploop.Files = (*Folder)(nil)

// named returns an error that callers recognize, with the file's name.
func named(name string, err error) error {
	switch number := files.Errno(err); number {
	case 0:
		return nil
	case syscall.EBUSY:
		return fmt.Errorf("%s: %w: %w", name, image.ErrBusy, err)
	case syscall.ETIMEDOUT:
		return fmt.Errorf("%s: %w, or the cluster is not responding: %w", name, image.ErrBusy, err)
	case syscall.ENOENT, syscall.EEXIST:
		return &fs.PathError{Op: "open", Path: name, Err: number}
	}
	return fmt.Errorf("%s: %w", name, err)
}

// parent returns the folder that a file is in, and the file's name there.
func (f *Folder) parent(name string) (files.ID, string, error) {
	info, err := f.disks.find(f.ctx, f.id, path.Dir(path.Clean("/"+name)))
	return info.ID, path.Base(name), err
}

// isText reports whether a file is a descriptor, or will become one, and is no image.
func isText(name string) bool { return strings.HasSuffix(strings.TrimSuffix(name, ".tmp"), ".xml") }

// Open implements ploop.Files.
func (f *Folder) Open(name string, write bool) (image.File, error) {
	info, err := f.disks.find(f.ctx, f.id, name)
	if err != nil {
		return nil, named(name, err)
	}
	return f.open(name, info.ID, write)
}

func (f *Folder) open(name string, id files.ID, write bool) (image.File, error) {
	if isText(name) {
		file, err := f.disks.names.Open(f.ctx, id)
		if err != nil {
			return nil, named(name, err)
		}
		return text{file}, nil
	}
	file, err := f.disks.use(f.ctx, id, write)
	if err != nil {
		return nil, named(name, err)
	}
	return file, nil
}

// Create implements ploop.Files.
func (f *Folder) Create(name, like string) (image.File, error) {
	in, base, err := f.parent(name)
	if err != nil {
		return nil, named(name, err)
	}
	attributes, err := f.attributesOf(like)
	if err != nil {
		return nil, err
	}
	info, err := f.disks.names.Create(f.ctx, in, base, attributes)
	if err != nil {
		return nil, named(name, err)
	}
	return f.open(name, info.ID, true)
}

// attributesOf returns the owner, group and permissions of a file, or those of a private file if
// there is no such file.
func (f *Folder) attributesOf(name string) (files.New, error) {
	private := files.New{Mode: 0o600}
	if name == "" {
		return private, nil
	}
	info, err := f.disks.find(f.ctx, f.id, name)
	if files.Errno(err) == syscall.ENOENT {
		return private, nil
	}
	return files.New{Mode: info.Mode & 0o777, UID: info.UID, GID: info.GID}, named(name, err)
}

// Rename implements ploop.Files.
func (f *Folder) Rename(from, to string) error {
	in, base, err := f.parent(from)
	if err != nil {
		return named(from, err)
	}
	out, target, err := f.parent(to)
	if err != nil {
		return named(to, err)
	}
	if keeper, ok := f.disks.names.(files.SnapshotKeeper); ok {
		return named(from, keeper.Supersede(f.ctx, in, base, out, target))
	}
	return named(from, f.disks.names.Rename(f.ctx, in, base, out, target, files.Replace))
}

// Remove implements ploop.Files.
func (f *Folder) Remove(name string) error {
	in, base, err := f.parent(name)
	if err != nil {
		return named(name, err)
	}
	if keeper, ok := f.disks.names.(files.SnapshotKeeper); ok {
		return named(name, keeper.Retire(f.ctx, in, base))
	}
	return named(name, f.disks.names.Remove(f.ctx, in, base, files.Regular))
}

// Sync implements ploop.Files. Changes of the namespace are durable at once.
func (f *Folder) Sync() error { return nil }

// lockName is the file whose lease keeps others from changing the descriptor.
const lockName = "." + descriptor.Name + ".lock"

// Lock implements ploop.Files.
func (f *Folder) Lock() (unlock func(), err error) {
	lock, err := f.Create(lockName, descriptor.Name)
	if errors.Is(err, fs.ErrExist) {
		lock, err = f.Open(lockName, true)
	}
	if err != nil {
		return nil, err
	}
	return func() { _ = lock.Close() }, nil // nothing was written
}
