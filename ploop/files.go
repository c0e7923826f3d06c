package ploop

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Files is the directory of a disk. Names are relative to it, and cannot lead out of it.
type Files interface {
	Open(name string, write bool) (image.File, error)
	// Create creates a file that must not exist, and opens it for writing. It gets the owner, group
	// and permissions of the file like. If like is empty or does not exist, the mode is 0600.
	Create(name, like string) (image.File, error)
	// Rename renames a file, and replaces the one that has the new name.
	Rename(from, to string) error
	Remove(name string) error
	// Sync makes durable which files there are.
	Sync() error
	// Lock keeps out others who change the descriptor. It fails with image.ErrBusy if one is there.
	Lock() (unlock func(), err error)
}

// Folder is a directory of the operating system. It implements Files. A disk may come from somebody
// else, so Folder opens only regular files, and follows no symbolic link out of the directory.
type Folder string

// refusal is the reason for not using a file in a Folder.
type refusal string

const (
	errOutside    refusal = "it is a symbolic link that is absolute or points outside the disk's directory; move the file into that directory"
	errNotRegular refusal = "it is not a regular file"
)

func (r refusal) Error() string { return string(r) }
func (r refusal) Unwrap() error { return fs.ErrPermission }

// within calls do with the directory. Its error gets the path of the named file.
func (f Folder) within(op, name string, do func(*os.Root) error) error {
	root, err := os.OpenRoot(filepath.Clean(string(f)))
	if err != nil {
		return err
	}
	defer root.Close()
	var errno syscall.Errno
	switch err = do(root); {
	case err == nil:
		return nil
	case errors.As(err, &errno):
		err = errno
	case err != errNotRegular: // os.Root does not export its error
		err = errOutside
	}
	return &fs.PathError{Op: op, Path: filepath.Join(string(f), name), Err: err}
}

// open opens a regular file. It checks before, since opening a device can have effects, and again
// afterwards, since the file may have been replaced.
func (f Folder) open(name string, flags int) (file *os.File, err error) {
	err = f.within("open", name, func(root *os.Root) (err error) {
		if info, err := root.Stat(name); err == nil && !info.Mode().IsRegular() && flags&os.O_EXCL == 0 {
			return errNotRegular
		}
		if file, err = root.OpenFile(name, flags|unix.O_NONBLOCK|unix.O_NOCTTY, 0o600); err != nil {
			return err
		}
		info, err := file.Stat()
		if err == nil && !info.Mode().IsRegular() {
			err = errNotRegular
		}
		if err == nil {
			err = unix.SetNonblock(int(file.Fd()), false)
		}
		if err != nil {
			file.Close()
		}
		return err
	})
	return file, err
}

func (f Folder) openImage(name string, flags int) (image.File, error) {
	file, err := f.open(name, flags)
	if err != nil {
		return nil, err
	}
	return image.LockFile(file, flags != os.O_RDONLY)
}

// Open implements Files.
func (f Folder) Open(name string, write bool) (image.File, error) {
	if write {
		return f.openImage(name, os.O_RDWR)
	}
	return f.openImage(name, os.O_RDONLY)
}

// Create implements Files.
func (f Folder) Create(name, like string) (image.File, error) {
	access, err := f.accessOf(like)
	if err != nil {
		return nil, err
	}
	file, err := f.create(name, access)
	if err != nil {
		return nil, err
	}
	return image.LockFile(file, true)
}

// create creates a file that must not exist. If access is nil, the file is private.
func (f Folder) create(name string, access *access) (*os.File, error) {
	file, err := f.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil || access == nil {
		return file, err
	}
	if err := access.apply(file); err != nil {
		return nil, errors.Join(err, file.Close(), f.Remove(name))
	}
	return file, nil
}

// Header reads the header of an image, which may be in use.
func (f Folder) Header(name string) (image.Header, error) {
	file, err := f.open(name, os.O_RDONLY)
	if err != nil {
		return image.Header{}, err
	}
	defer file.Close()
	return image.ReadHeader(file)
}

// Rename implements Files.
func (f Folder) Rename(from, to string) error {
	return f.within("rename", from, func(root *os.Root) error { return root.Rename(from, to) })
}

// Remove implements Files.
func (f Folder) Remove(name string) error {
	return f.within("remove", name, func(root *os.Root) error { return root.Remove(name) })
}

// Sync implements Files.
func (f Folder) Sync() error {
	dir, err := os.OpenFile(filepath.Clean(string(f)), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// Lock implements Files.
func (f Folder) Lock() (unlock func(), err error) {
	lock, err := f.openLock()
	if errors.Is(err, unix.EROFS) {
		return func() {}, nil // nobody can change it here
	}
	if err != nil {
		return nil, err
	}
	if err := lockfile.TryLock(lock); err != nil {
		lock.Close()
		if errors.Is(err, lockfile.ErrHeld) {
			return nil, fmt.Errorf("%s: another command is modifying the disk: %w", f, image.ErrBusy)
		}
		return nil, err
	}
	return func() { lock.Close() }, nil
}

// openLock opens the lock file. A new one is accessible like the descriptor or, without that, to
// the directory's owner, so that a command by root does not lock the disk's user out.
func (f Folder) openLock() (*os.File, error) {
	const name = descriptor.Name + ".lck"
	if lock, err := f.open(name, os.O_RDWR); !errors.Is(err, fs.ErrNotExist) {
		return lock, err
	}
	like, _ := f.accessOf(descriptor.Name) // reading the descriptor reports what is wrong with it
	if like != nil {
		like.mode |= 0o600
	} else if dir, err := os.Stat(filepath.Clean(string(f))); err == nil {
		like = newAccess(dir)
		like.mode = 0o600
	}
	lock, err := f.create(name, like)
	if errors.Is(err, fs.ErrExist) {
		return f.open(name, os.O_RDWR)
	}
	return lock, err
}
