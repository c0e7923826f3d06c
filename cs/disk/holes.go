package disk

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// probeName is the file that CheckHoles tries a file system with, if the file system cannot have a
	// file without a name. It is deleted as soon as it is open.
	probeName = "state.probe"
	// probeAt is the offset that is written to: a multiple of every file system's allocation unit.
	probeAt = 1 << 20
	// page is the unit in which the store asks for holes.
	page = 4096
)

// ErrHoles: after a power cut, File.Hole would not tell what was written before it.
var ErrHoles = errors.New("the file system does not report holes at page granularity")

// CheckHoles implements FS. It writes one page of an unsynced file, and asks about that page and
// those beside it.
func (OS) CheckHoles(dir string) error {
	f, err := probe(dir)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrHoles, err)
	}
	defer f.Close()
	if err := f.Truncate(2 * probeAt); err != nil {
		return fmt.Errorf("%w: %w", ErrHoles, err)
	}
	if _, err := f.WriteAt([]byte{1}, probeAt); err != nil {
		return fmt.Errorf("%w: %w", ErrHoles, err)
	}
	for at, want := range map[int64]bool{probeAt - page: true, probeAt: false, probeAt + page: true} {
		hole, err := f.Hole(at, page)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrHoles, err)
		}
		if hole != want {
			return fmt.Errorf("%w (%s)", ErrHoles, f.kind())
		}
	}
	return nil
}

// probe opens a file that is in no folder.
func probe(dir string) (*osFile, error) {
	if f, err := (OS{}).open(dir, unix.O_RDWR|unix.O_TMPFILE); err == nil {
		return f.(*osFile), nil
	}
	name := dir + "/" + probeName
	f, err := (OS{}).open(name, unix.O_RDWR|unix.O_CREAT|unix.O_TRUNC)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f.(*osFile), nil
}

// kind describes the file system, for an administrator.
func (f *osFile) kind() string {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(f.fd, &fs); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("type %x, block size %d", fs.Type, fs.Bsize)
}

// hasty tells whether the file system may mark new blocks as written before their data are on the
// disk. After a power cut, such blocks show what their place had before, perhaps of another file.
// XFS does that before Linux 5.8, except where the place was reserved first.
func hasty(fs *unix.Statfs_t) bool { return fs.Type == unix.XFS_SUPER_MAGIC && kernelBefore58() }

var kernelBefore58 = sync.OnceValue(func() bool {
	var u unix.Utsname
	return unix.Uname(&u) == nil && before(unix.ByteSliceToString(u.Release[:]), 5, 8)
})

// before tells whether a release of Linux is older than a version. An unknown release is not.
func before(release string, major, minor int) bool {
	parts := strings.FieldsFunc(release, func(r rune) bool { return r < '0' || r > '9' })
	if len(parts) < 2 {
		return false
	}
	a, errA := strconv.Atoi(parts[0])
	b, errB := strconv.Atoi(parts[1])
	return errA == nil && errB == nil && (a < major || a == major && b < minor)
}

// reserve allocates a range, marked as not written, before the range is written. Errors are
// ignored, as the write finds them too.
func (f *osFile) reserve(off, length int64) {
	if f.hasty {
		_ = unix.Fallocate(f.fd, unix.FALLOC_FL_KEEP_SIZE, off, length)
	}
}
