package admin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pstorage/internal/opendir"
	"pstorage/internal/smallfile"
)

// partialSuffix ends the name of an incomplete file.
const partialSuffix = ".partial"

// claimByte is the byte that a process locks in the file that it is writing. qemu-img locks other
// bytes. A lock on the whole file would block qemu-img on file systems where flock locks bytes too
// (NFS).
const claimByte = 1000

// claimTries is how often a file is opened if others remove it at that moment.
const claimTries = 10

// claimPartial creates a file that will be completed later, or takes over an incomplete one that no
// process is writing.
func claimPartial(name string) (*os.File, error) {
	for range claimTries {
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666)
		if err != nil {
			return nil, err
		}
		if !claimFile(f) {
			f.Close()
			return nil, Errorf(Refused, "%s is in use by another command", name)
		}
		if isStill(name, f) {
			return f, nil
		}
		f.Close()
	}
	return nil, Errorf(Refused, "%s: other processes keep creating and deleting the file", name)
}

// claimFile locks the file for this process, and reports whether no other process has locked it.
// The lock ends with the file's descriptor or the process.
func claimFile(f *os.File) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: claimByte, Len: 1}
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock)
	return !errors.Is(err, syscall.EAGAIN) && !errors.Is(err, syscall.EACCES) // on a file system without locks, no process can have one
}

// isStill reports whether the name still leads to the file.
func isStill(name string, f *os.File) bool {
	now, err := os.Lstat(name)
	if err != nil {
		return false
	}
	was, err := f.Stat()
	return err == nil && os.SameFile(now, was)
}

// errClaimed: a process is writing the file.
var errClaimed = errors.New("another process is writing to the file")

// removeAbandoned removes an incomplete file, unless a process is writing it (errClaimed).
func removeAbandoned(name string) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if !claimFile(f) {
		return fmt.Errorf("%s: %w", name, errClaimed)
	}
	if !isStill(name, f) {
		return nil
	}
	return os.Remove(name)
}

// completeFile makes a file durable and then gives it its name. If the sync fails, it empties the
// file: its data may exist only in memory, and the next sync would report success.
func completeFile(f writtenFile, name string) error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.Truncate(0))
	}
	return publishFile(f, name)
}

// writtenFile has the methods of an *os.File that completeFile uses.
type writtenFile interface {
	Name() string
	Stat() (fs.FileInfo, error)
	Sync() error
	Truncate(size int64) error
}

// publishFile gives a file its final name in the same directory, durably. It does not replace
// another file.
func publishFile(f writtenFile, name string) error {
	dir, err := opendir.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	from, to := dir.Path(filepath.Base(f.Name())), dir.Path(filepath.Base(name))
	if !leadsTo(from, f) {
		return fmt.Errorf("cannot complete %s: %s was deleted or replaced, or its file system was unmounted", name, f.Name())
	}
	switch err = os.Link(from, to); {
	case errors.Is(err, fs.ErrExist):
		return Errorf(Exists, "%s already exists; the exported data is in %s", name, f.Name())
	case err != nil: // some file systems have no links
		err = os.Rename(from, to)
	default:
		err = os.Remove(from)
	}
	if err == nil {
		err = smallfile.SyncDir(dir.Path("."))
	}
	return dir.Explain(err)
}

// leadsTo is isStill for a name that may be a symbolic link.
func leadsTo(name string, f writtenFile) bool {
	now, errNow := os.Stat(name)
	was, errWas := f.Stat()
	return errNow == nil && errWas == nil && os.SameFile(now, was)
}
