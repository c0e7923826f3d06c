package diskprobe

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	// scratchName is the file that probes write. It is unlinked as soon as it is open.
	scratchName = ".probe"
	scratchSize = 4096
)

// pathTarget probes the disk that holds a file or directory.
type pathTarget struct {
	path     string
	identity fs.FileInfo
	scratch  *os.File // nil before the first probe and after an error
}

func newPathTarget(path string) (*pathTarget, error) {
	identity, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return &pathTarget{path: path, identity: identity}, nil
}

func (t *pathTarget) String() string { return filepath.Dir(t.path) }

func (t *pathTarget) probe() error {
	err := t.checkIdentity()
	if err == nil {
		err = t.write()
	}
	if err != nil {
		t.close()
	}
	return faultOf(err)
}

// faultOf returns nil for a shortage, and strips the scratch file's name from other errors.
func faultOf(err error) error {
	errno, ok := errors.AsType[unix.Errno](err)
	if !ok {
		return err
	}
	switch errno {
	case unix.ENOSPC, unix.EDQUOT, unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.EINTR:
		return nil
	}
	return errno
}

// checkIdentity is needed because open files keep working after a deletion or a lazy unmount.
func (t *pathTarget) checkIdentity() error {
	now, err := os.Stat(t.path)
	replaced := err == nil && !os.SameFile(now, t.identity)
	if replaced || errors.Is(err, fs.ErrNotExist) {
		return ErrVanished
	}
	return err
}

// write overwrites one block in place, which reaches the device without a commit of the file
// system's journal.
func (t *pathTarget) write() (err error) {
	if t.scratch == nil {
		name := filepath.Join(filepath.Dir(t.path), scratchName)
		if t.scratch, err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|unix.O_DSYNC|unix.O_NOFOLLOW, 0o600); err != nil {
			return err
		}
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_, err = t.scratch.WriteAt(make([]byte, scratchSize), 0)
	return err
}

func (t *pathTarget) close() {
	if t.scratch != nil {
		_ = t.scratch.Close() // its content does not matter
		t.scratch = nil
	}
}
