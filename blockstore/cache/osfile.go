package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/internal/lockfile"
)

const (
	// keptFree is what AutoSize leaves free besides a tenth of the file system.
	keptFree = 10 << 30
	// minAutoSize is the smallest cache that AutoSize takes to be worth having.
	minAutoSize = 1 << 30
	// lockWait is how long Open waits for a process that is still closing the cache.
	lockWait = 5 * time.Second
	fileMode = 0o600 // the file has users' data in plain
)

// AutoSize returns the size of a cache for which none is given, from the bytes of its file system:
// what is free, less 10 GiB and a tenth of the total, and at most MaxSize. If that is less than
// 1 GiB, the error is ErrTooSmall.
func AutoSize(total, free int64) (int64, error) {
	size := free - keptFree - total/10
	if size < minAutoSize {
		return 0, fmt.Errorf("%w: %d of %d MiB are free, but 10 GiB plus 10%% of the file system must remain free; specify a "+
			"cache size", ErrTooSmall, free>>20, total>>20)
	}
	return min(size, MaxSize) &^ (MinSize - 1), nil
}

// Open opens the cache in a regular file, or creates it, and locks it against other processes. See
// New for what it keeps. It gives up when ctx ends, as a broken SSD may never answer.
func Open(ctx context.Context, path string, o Options) (*Cache, error) {
	type result struct {
		c   *Cache
		err error
	}
	opened := make(chan result)
	go func() {
		c, err := openPath(path, o)
		select {
		case opened <- result{c, err}:
		case <-ctx.Done():
			if err == nil {
				_ = c.Close(context.WithoutCancel(ctx)) // nobody is left to tell
			}
		}
	}()
	select {
	case r := <-opened:
		return r.c, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("the SSD is not responding: %w", ctx.Err())
	}
}

func openPath(path string, o Options) (*Cache, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(path), &fs); err != nil {
		return nil, &os.PathError{Op: "statfs", Path: filepath.Dir(path), Err: err}
	}
	if fs.Type == unix.FUSE_SUPER_MAGIC {
		return nil, errors.New("the file must be on a local disk, not on a FUSE mount")
	}
	before, err := os.Stat(path)
	if err == nil && !isOwnFile(before) {
		return nil, fmt.Errorf("%w: it must be a regular file owned by the current user", ErrForeign)
	}
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	c, err := open(withPageCache(f), o, f.autoSize)
	if errors.Is(err, ErrTooSmall) && before == nil {
		err = errors.Join(err, os.Remove(path))
	}
	return c, err
}

// osFile is a file that is read and written past the page cache. A write that failed in the
// background would leave old bytes in a valid block.
type osFile struct{ *os.File }

func openFile(path string) (osFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_DIRECT, fileMode)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct I/O: have errors of writes reported at once
		f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_DSYNC, fileMode)
	}
	if err != nil {
		return osFile{}, err
	}
	if err := errors.Join(lock(f), protect(f)); err != nil {
		return osFile{}, errors.Join(err, f.Close())
	}
	return osFile{f}, nil
}

func isOwnFile(info os.FileInfo) bool {
	return info.Mode().IsRegular() && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

func lock(f *os.File) error {
	err := lockfile.Await(context.Background(), f, lockWait)
	if errors.Is(err, lockfile.ErrHeld) {
		return ErrInUse
	}
	return err
}

// protect keeps other users from reading a file that an administrator has created empty.
func protect(f *os.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() > 0 {
		return err
	}
	return f.Chmod(fileMode)
}

// Size implements File.
func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// space returns the bytes of the file system, and how many of them the file has or can get.
func (f osFile) space() (total, room int64, err error) {
	var file unix.Stat_t
	var fs unix.Statfs_t
	err = errors.Join(unix.Fstat(int(f.Fd()), &file), unix.Fstatfs(int(f.Fd()), &fs))
	return int64(fs.Blocks) * int64(fs.Bsize), int64(fs.Bavail)*int64(fs.Bsize) + file.Blocks*block.SectorSize, err
}

func (f osFile) autoSize() (int64, error) {
	total, room, err := f.space()
	if err != nil {
		return 0, err
	}
	return AutoSize(total, room)
}

// Truncate implements File. It asks before it reserves, as an attempt that fails would fill the
// file system for a moment, which a write journal may share.
func (f osFile) Truncate(size int64) error {
	_, room, err := f.space()
	if err != nil {
		return err
	}
	if size > room {
		return fmt.Errorf("%w: %d MiB are required, but only %d MiB are available", ErrTooSmall, size>>20, room>>20)
	}
	if err := f.File.Truncate(size); err != nil {
		return err
	}
	if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
	}
	return nil
}
