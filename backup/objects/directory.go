package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"pstorage/internal/opendir"
)

// directory keeps each object in a file whose path below root is the key. Only Open creates root,
// so that a file system that is not mounted is never mistaken for an empty store.
//
// The first request opens root, and all requests work in that directory, even if it is unmounted.
type directory struct {
	root      string
	opened    atomic.Pointer[opendir.Dir]
	nextSweep atomic.Int64 // Unix time by the file system's clock
}

func openDirectory(root string, create bool) (Store, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	d := &directory{root: root}
	if create {
		if err := createRoot(root); err != nil {
			return nil, fmt.Errorf("cannot create %s: %w", root, explainErrno(err))
		}
	}
	return d, nil
}

func (d *directory) String() string { return d.root }

// Close implements io.Closer. Later requests fail.
func (d *directory) Close() error {
	if dir := d.opened.Load(); dir != nil {
		return dir.Close()
	}
	return nil
}

// inRoot runs an operation that uses path.
func (d *directory) inRoot(operation func() error) error {
	if d.opened.Load() == nil {
		dir, err := opendir.Open(d.root)
		if isMissing(err) {
			return errNoRoot
		} else if err != nil {
			return explainErrno(err)
		}
		if !d.opened.CompareAndSwap(nil, dir) {
			dir.Close()
		}
	}
	dir := d.opened.Load()
	return dir.Use(func() error { return d.explain(dir.Explain(operation())) })
}

func (d *directory) path(key string) string { return d.opened.Load().Path(key) }

func (d *directory) Get(ctx context.Context, key string) (data []byte, err error) {
	err = d.request(ctx, "read", key, func() error {
		data, err = d.readAll(ctx, key)
		return err
	})
	return data, err
}

func (d *directory) readAll(ctx context.Context, key string) ([]byte, error) {
	f, size, err := d.openObject(key)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if size > MaxSize {
		return nil, tooLarge(size)
	}
	data := make([]byte, size)
	if err := readFile(ctx, f, data, 0); err != nil {
		return nil, err
	}
	return data, nil
}

func (d *directory) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	return d.request(ctx, "read", key, func() error {
		f, size, err := d.openObject(key)
		if err != nil {
			return err
		}
		defer f.Close()
		if offset < 0 || offset > size-int64(len(p)) {
			return outOfRange(offset, len(p))
		}
		return readFile(ctx, f, p, offset)
	})
}

func readFile(ctx context.Context, f *os.File, p []byte, offset int64) error {
	err := paced(ctx, p, func(piece []byte, at int64) (int, error) { return f.ReadAt(piece, offset+at) })
	if errors.Is(err, io.EOF) {
		return outOfRange(offset, len(p))
	}
	return err
}

func (d *directory) openObject(key string) (*os.File, int64, error) {
	f, err := d.open(key)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = ErrNotFound
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, info.Size(), nil
}

// open opens a file or directory below root. An NFS client caches the absence of a name until the
// parent directory is opened, so open does that before it reports ErrNotFound.
func (d *directory) open(name string) (*os.File, error) {
	const flags = os.O_RDONLY | unix.O_NONBLOCK // a stray FIFO must not block
	f, err := os.OpenFile(d.path(name), flags, 0)
	if !isMissing(err) || name == "." {
		return f, err
	}
	parent, err := d.open(path.Dir(name))
	if err != nil {
		return nil, err
	}
	parent.Close()
	if f, err = os.OpenFile(d.path(name), flags, 0); isMissing(err) {
		return nil, ErrNotFound
	}
	return f, err
}

func (d *directory) List(ctx context.Context, prefix string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		start := path.Dir(prefix + "x")
		err := ctx.Err()
		if err == nil && (start == "." || CheckKey(start) == nil) {
			err = d.walk(ctx, start, prefix, yield)
		}
		if errors.Is(err, errStopped) {
			return
		}
		if err == nil {
			// The walk skips what disappears, which must not hide the loss of the whole store.
			err = d.call(ctx, d.checkRoot)
		}
		if err != nil {
			yield(Info{}, failed("list", d, prefix, err))
		}
	}
}

// walk yields the objects in dir whose keys begin with prefix.
func (d *directory) walk(ctx context.Context, dir, prefix string, yield func(Info, error) bool) error {
	var keys []string
	err := d.call(ctx, func() (err error) { keys, err = d.children(dir); return err })
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := ctx.Err(); err != nil {
			return err
		}
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if subdir, found := strings.CutSuffix(key, "/"); found {
			err = d.walk(ctx, subdir, prefix, yield)
		} else {
			err = d.yieldFile(ctx, key, yield)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) yieldFile(ctx context.Context, key string, yield func(Info, error) bool) error {
	var info fs.FileInfo
	err := d.call(ctx, func() (err error) {
		if info, err = os.Stat(d.path(key)); isMissing(err) {
			return nil
		}
		return err
	})
	switch {
	case err != nil || info == nil:
		return err
	case info.Mode().IsRegular() && !yield(Info{key, info.Size(), info.ModTime()}, nil):
		return errStopped
	}
	return nil
}

// children returns the keys in dir in byte order. A subdirectory ends in a slash, which makes it
// sort as the keys below it do. Names that cannot be part of a key are left out.
func (d *directory) children(dir string) ([]string, error) {
	var entries []fs.DirEntry
	f, err := d.open(dir)
	if err == nil {
		defer f.Close()
		entries, err = f.ReadDir(-1)
	}
	if errors.Is(err, ErrNotFound) || isMissing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, entry := range entries {
		if !validSegment(entry.Name()) {
			continue
		}
		key, isDir := path.Join(dir, entry.Name()), entry.IsDir()
		if entry.Type()&fs.ModeSymlink != 0 {
			target, err := os.Stat(d.path(key))
			if err != nil {
				return nil, err
			}
			isDir = target.IsDir()
		}
		if isDir {
			key += "/"
		}
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys, nil
}

// request runs an operation on one object and describes its failure.
func (d *directory) request(ctx context.Context, verb, key string, operation func() error) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	return failed(verb, d, key, d.call(ctx, operation))
}

var errNoRoot = fmt.Errorf("%w. Check the path and that its file system is mounted", ErrNoBucket)

// checkRoot fails if root was deleted. Such a directory can still be opened, but not read.
func (d *directory) checkRoot() error {
	f, err := os.Open(d.path("."))
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = unix.Getdents(int(f.Fd()), make([]byte, unix.PathMax))
	return err
}

// explain maps an error of the file system to the errors of this package.
func (d *directory) explain(err error) error {
	if (isMissing(err) || errors.Is(err, ErrNotFound)) && isMissing(d.checkRoot()) {
		return errNoRoot
	}
	return explainErrno(err)
}

func explainErrno(err error) error {
	var errno unix.Errno
	errors.As(err, &errno)
	switch errno {
	case unix.ENOSPC, unix.EDQUOT:
		return fmt.Errorf("%w (%w). Free some space, raise the quota or prune the repository", ErrFull, errno)
	case unix.EACCES, unix.EPERM, unix.EROFS:
		return fmt.Errorf("%w (%w). Check the directory's permissions and mount options", ErrDenied, errno)
	case unix.ESTALE, unix.ETIMEDOUT, unix.ENOTCONN, unix.EHOSTDOWN:
		return fmt.Errorf("%w (%w). Check the file server and the mount", ErrUnavailable, errno)
	}
	return err
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
}
