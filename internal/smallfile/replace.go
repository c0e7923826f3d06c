package smallfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
)

// Replace creates or replaces a file, atomically and durably. It gets exactly the given mode. Of
// concurrent calls, the last one wins.
func Replace(path string, data []byte, mode fs.FileMode) error {
	return ReplaceWith(path, data, func(file *os.File) error { return file.Chmod(mode) })
}

// Rewrite is Replace for a file that administrators manage. An existing file keeps its mode and, if
// the caller may set it, its owner. A symbolic link to it stays a link.
func Rewrite(path string, data []byte, mode fs.FileMode) error {
	target, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Replace(path, data, mode)
	}
	if err != nil {
		return err
	}
	old, err := os.Stat(target)
	if err != nil {
		return err
	}
	return ReplaceWith(target, data, func(file *os.File) error {
		if owner, ok := old.Sys().(*syscall.Stat_t); ok {
			_ = file.Chown(int(owner.Uid), int(owner.Gid)) // only root may give a file away
		}
		return file.Chmod(old.Mode().Perm())
	})
}

// ReplaceWith is Replace with a function that sets the owner and mode of the new file, which is
// created with mode 0600.
func ReplaceWith(path string, data []byte, prepare func(*os.File) error) error {
	file, err := renameio.TempFile(filepath.Dir(path), path)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = file.Write(data)
	if err = errors.Join(err, prepare(file.File)); err == nil {
		err = file.CloseAtomicallyReplace() // syncs the file, but not the directory
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, errors.Join(err, file.Cleanup()))
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
