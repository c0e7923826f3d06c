package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// tempDir holds the files that are being written. Its name is not a key, so it is never listed.
	tempDir = ".tmp"
	// abandonedAfter is how long a temporary file must be unmodified before it is removed.
	abandonedAfter = 24 * time.Hour
	sweepInterval  = time.Hour
	// maxPublishAttempts bounds the races with Delete, which removes empty directories.
	maxPublishAttempts = 100
)

func (d *directory) Put(ctx context.Context, key string, data []byte) error {
	return d.request(ctx, "write", key, func() error {
		if len(data) > MaxSize {
			return tooLarge(int64(len(data)))
		}
		if err := d.mkdir(tempDir); err != nil {
			return err
		}
		temp, err := os.CreateTemp(d.path(tempDir), "")
		if err != nil {
			return err
		}
		defer os.Remove(temp.Name())
		d.sweep(temp)
		if err := writeFile(ctx, temp, data); err != nil {
			return err
		}
		if err := d.publish(ctx, temp.Name(), key, data); err != nil {
			return err
		}
		return d.syncParents(key)
	})
}

// writeFile fills, syncs and closes f.
func writeFile(ctx context.Context, f *os.File, data []byte) error {
	limited := pacerOf(ctx) != nil
	err := paced(ctx, data, func(piece []byte, offset int64) (int, error) {
		n, err := f.WriteAt(piece, offset)
		if limited {
			// Start writeback, or the page cache would turn the paced writes into one burst.
			// Sync reports any failure.
			_ = unix.SyncFileRange(int(f.Fd()), offset, int64(n), unix.SYNC_FILE_RANGE_WRITE)
		}
		return n, err
	})
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// publish gives a temporary file, which holds data, the name of an object.
func (d *directory) publish(ctx context.Context, temp, key string, data []byte) (err error) {
	for range maxPublishAttempts {
		if err = d.mkdir(path.Dir(key)); err == nil {
			err = renameNoReplace(temp, d.path(key))
		}
		if errors.Is(err, fs.ErrExist) {
			// This also covers NFS, where a retransmitted LINK fails although it took effect.
			var existing []byte
			if existing, err = d.readAll(ctx, key); err == nil && !bytes.Equal(existing, data) {
				return ErrExists
			}
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrNotFound) {
			break
		}
	}
	return err
}

// renameNoReplace gives a file a name that is not in use. The old name may remain.
func renameNoReplace(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = unix.Link(from, to) // NFS supports no rename flags
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("the file system supports neither hard links nor exclusive renames: %w", err)
	}
	return err
}

// mkdir creates a directory below root, and its parents except root.
func (d *directory) mkdir(dir string) error {
	if dir == "." {
		return nil
	}
	err := os.Mkdir(d.path(dir), 0o700)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.mkdir(path.Dir(dir)); err == nil {
			err = os.Mkdir(d.path(dir), 0o700)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// syncParents syncs every directory from the object's up to root. Any of them may have been
// created by another writer that has not synced it yet.
func (d *directory) syncParents(key string) error {
	for dir := path.Dir(key); dir != "."; dir = path.Dir(dir) {
		if err := syncDir(d.path(dir)); err != nil && !isMissing(err) {
			return err
		}
	}
	return syncDir(d.path("."))
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	// Some network file systems cannot sync a directory, and commit each change on the server.
	if err := f.Sync(); !errors.Is(err, unix.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// createRoot is a durable os.MkdirAll.
func createRoot(dir string) error {
	if _, err := os.Stat(dir + "/"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if err := createRoot(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(parent)
}

// sweep removes the temporary files of writers that crashed. It takes the time from a file that
// was just created, because a file server's clock may differ from this host's. Failures are left
// to the next sweep.
func (d *directory) sweep(fresh *os.File) {
	info, err := fresh.Stat()
	if err != nil || info.ModTime().Unix() < d.nextSweep.Load() {
		return
	}
	now := info.ModTime()
	d.nextSweep.Store(now.Add(sweepInterval).Unix())
	entries, _ := os.ReadDir(d.path(tempDir))
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && now.Sub(info.ModTime()) > abandonedAfter {
			os.Remove(d.path(path.Join(tempDir, entry.Name())))
		}
	}
}

func (d *directory) Delete(ctx context.Context, key string) error {
	return d.request(ctx, "delete", key, func() error {
		err := unix.Unlink(d.path(key))
		if isMissing(err) {
			err = d.checkRoot()
		}
		if err != nil {
			return err
		}
		// Empty directories would slow down every later listing.
		for dir := path.Dir(key); dir != "." && unix.Rmdir(d.path(dir)) == nil; {
			dir = path.Dir(dir)
		}
		return d.syncParents(key)
	})
}
