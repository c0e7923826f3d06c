package diskkey

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
)

// Lock keeps other commands from changing the host's key until it is released.
func (s Store) Lock() (*lockfile.Lock, error) {
	if err := os.MkdirAll(s.Layout.Run, 0o755); err != nil {
		return nil, err
	}
	lock, err := lockfile.Take(s.unlockedPath() + ".lock")
	if errors.Is(err, lockfile.ErrHeld) {
		return nil, cmdutil.Coded(cmdutil.ExitRefused, errors.New("another command is changing this host's disk key; wait until it has finished"))
	}
	return lock, err
}

// Save gives a host its first source, durably. Only Replace can change it.
func (s Store) Save(source Source) error {
	if err := os.MkdirAll(s.Layout.Etc, 0o755); err != nil {
		return err
	}
	if present, _ := s.Source(); present == source {
		return nil
	}
	return create(s.Path(), []byte(source))
}

// Replace changes the host's source to one that delivers the keys. The permit is for Path. A
// command is tested once more afterward, because it may have depended on the file that it has
// replaced.
func (s Store) Replace(ctx context.Context, permit gate.Permit, source Source, keys luks.Ring) error {
	if err := permit.Covers(s.Path()); err != nil {
		return err
	}
	if source.Kind() != Command {
		if err := smallfile.Replace(s.Path(), []byte(source), 0o600); err != nil {
			return err
		}
		return s.forgetPrevious()
	}
	if err := errors.Join(removeIfThere(s.previousPath()), os.Link(s.Path(), s.previousPath()), smallfile.SyncDir(s.Layout.Etc)); err != nil {
		return err
	}
	if err := smallfile.Replace(s.Path(), []byte(source), 0o600); err != nil {
		return errors.Join(err, s.restorePrevious())
	}
	if now, err := s.Resolve(ctx, source); err != nil || !slices.Equal(now, keys) {
		return errors.Join(fmt.Errorf("the key command stopped printing the key once it had replaced %s, so nothing was changed", s.Path()),
			err, s.restorePrevious())
	}
	return s.forgetPrevious()
}

func (s Store) previousPath() string { return s.Path() + ".previous" }

func (s Store) forgetPrevious() error {
	return errors.Join(removeIfThere(s.previousPath()), removeIfThere(s.unlockedPath()), smallfile.SyncDir(s.Layout.Etc))
}

func (s Store) restorePrevious() error {
	if err := os.Rename(s.previousPath(), s.Path()); err != nil {
		return err
	}
	// Both names remain if they were links to one file.
	return errors.Join(removeIfThere(s.previousPath()), smallfile.SyncDir(s.Layout.Etc))
}

// Interrupted reports whether a Replace has not finished.
func (s Store) Interrupted() bool {
	_, err := os.Lstat(s.previousPath())
	return err == nil
}

// Recover finishes an interrupted Replace if the new command works, and otherwise restores the
// previous source. The caller holds the lock.
func (s Store) Recover(ctx context.Context) (restored bool, _ error) {
	if !s.Interrupted() {
		return false, nil
	}
	source, err := s.Source()
	if err == nil && source.Kind() == Command {
		_, err = s.Resolve(ctx, source)
	}
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case err == nil:
		return false, s.forgetPrevious()
	}
	return true, s.restorePrevious()
}

func removeIfThere(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Export writes keys to a new file, durably. It never replaces one, which may hold another key.
func Export(path string, keys luks.Ring) error {
	err := create(path, keys.Encode())
	if errors.Is(err, fs.ErrExist) {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s already exists; choose another file", path))
	}
	return err
}

// create writes a private file atomically and durably. Of concurrent calls, even on several hosts,
// all but the first fail with fs.ErrExist.
func create(path string, data []byte) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("write %s: %w", path, fs.ErrExist)
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path))
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err == nil {
		err = unix.Renameat2(unix.AT_FDCWD, file.Name(), unix.AT_FDCWD, path, unix.RENAME_NOREPLACE)
	}
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) { // NFS lacks that flag, and FAT lacks links
		err = os.Link(file.Name(), path)
	}
	if err = errors.Join(err, removeIfThere(file.Name())); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return smallfile.SyncDir(filepath.Dir(path))
}
