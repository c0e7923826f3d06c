// Package opendir keeps work in the directory that it has opened, whatever its path leads to later.
// If a file system is unmounted, its path leads to the bare mount point, and data written there is
// hidden by the next mount.
//
// # DESIGN
//
// A Dir holds a descriptor, and gives out paths that lead through it in /proc. Unlike os.Root, it
// follows all symbolic links, which existing directories may have, and suits any system call.
package opendir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Dir is an open directory. Its file system can only be unmounted lazily, and then stays usable.
type Dir struct {
	file  *os.File
	alias string
}

// Open opens a directory.
func Open(path string) (*Dir, error) {
	file, err := os.OpenFile(filepath.Clean(path), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	d := &Dir{file: file, alias: fmt.Sprintf("/proc/self/fd/%d", file.Fd())}
	if _, err := os.Readlink(d.alias); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot use %s, because /proc is not mounted: %v", path, err), file.Close())
	}
	return d, nil
}

// Path returns the path of a name in the directory. It is valid in this process until Close, or
// within Use.
func (d *Dir) Path(name string) string { return filepath.Join(d.alias, name) }

// Resolve is Path for a path that begins with the directory's own. It returns others unchanged.
func (d *Dir) Resolve(path string) string {
	if name, found := strings.CutPrefix(path, d.file.Name()); found && (name == "" || name[0] == '/') {
		return d.Path(name)
	}
	return path
}

// Use calls do, whose paths stay valid even if Close is called meanwhile. It fails after Close.
func (d *Dir) Use(do func() error) (err error) {
	conn, failure := d.file.SyscallConn()
	if failure == nil {
		failure = conn.Control(func(uintptr) { err = do() })
	}
	if failure != nil {
		return &fs.PathError{Op: "use", Path: d.file.Name(), Err: fs.ErrClosed}
	}
	return err
}

// Explain changes the paths in an error of package os to those that users know, and returns it.
func (d *Dir) Explain(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		e.Path = d.shown(e.Path)
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		e.Old, e.New = d.shown(e.Old), d.shown(e.New)
	}
	return err
}

func (d *Dir) shown(path string) string {
	if name, found := strings.CutPrefix(path, d.alias); found {
		return d.file.Name() + name
	}
	return path
}

// Close releases the directory.
func (d *Dir) Close() error { return d.file.Close() }

// ErrMoved means that a path no longer leads to the directory in which the work began.
var ErrMoved = errors.New("the directory was unmounted, moved or replaced while it was in use")

// Watch is for work that has to use a directory's own path. It returns a function that fails with
// ErrMoved while the path leads elsewhere. The caller must keep a file in the directory open, so
// that no other directory can get its device and inode numbers.
func Watch(path string) (check func() error, _ error) {
	opened, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return func() error {
		now, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(opened, now) {
			return fmt.Errorf("%s: %w", path, ErrMoved)
		}
		return err
	}, nil
}
