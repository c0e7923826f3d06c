package image

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
)

// File is what an image is stored in. All methods but Close may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	// Size returns the length in bytes.
	Size() (int64, error)
	// Truncate sets the length. What is added reads as zeros.
	Truncate(size int64) error
	// Zero makes a range within the file read as zeros, and frees its space if the file can do that.
	Zero(offset, length int64) error
	// Sync makes everything durable that was done before.
	Sync() error
	Close() error
}

// osFile is a File of the operating system.
type osFile struct{ *os.File }

// OpenFile opens a regular file or a block device that the user has named, and locks it as LockFile
// does.
func OpenFile(name string, write bool) (File, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && info.Mode().Type() != os.ModeDevice {
		return nil, fmt.Errorf("%s: %w: it is neither a regular file nor a block device", name, ErrFormat)
	}
	flags := os.O_RDONLY
	if write {
		flags = os.O_RDWR
	}
	f, err := os.OpenFile(name, flags, 0)
	if err != nil {
		return nil, err
	}
	return LockFile(f, write)
}

// LockFile makes a File of an open file. It closes the file and fails with ErrBusy if another
// process has it open for writing, or if write is set and another has it open at all.
func LockFile(f *os.File, write bool) (File, error) {
	lock := lockfile.TryRLock
	if write {
		lock = lockfile.TryLock
	}
	err := lock(f)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOLCK) {
		f.Close()
		return nil, fmt.Errorf("%s: %w", f.Name(), ErrBusy)
	}
	return osFile{f}, nil
}

// Size implements File. It also works for devices.
func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil || info.Mode().IsRegular() {
		return sizeOf(info), err
	}
	return f.Seek(0, io.SeekEnd)
}

func sizeOf(info os.FileInfo) int64 {
	if info == nil {
		return 0
	}
	return info.Size()
}

// Zero implements File.
func (f osFile) Zero(offset, length int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return writeZeros(f, offset, length)
	}
	return err
}

// Share lets others open the file for reading.
func (f osFile) Share() error {
	err := lockfile.TryRLock(f.File)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOLCK) {
		return nil
	}
	return err
}

// Sync implements File. It leaves out times, which nothing depends on.
func (f osFile) Sync() error { return unix.Fdatasync(int(f.Fd())) }

var zeros [1 << 20]byte

func writeZeros(w io.WriterAt, offset, length int64) error {
	for length > 0 {
		n := min(length, int64(len(zeros)))
		if _, err := w.WriteAt(zeros[:n], offset); err != nil {
			return err
		}
		offset, length = offset+n, length-n
	}
	return nil
}
