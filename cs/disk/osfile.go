package disk

import (
	"io"
	"runtime"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// osFile uses the file descriptor directly. Package os would lock and unlock around each call, and
// has no RWF_NOWAIT. The store makes sure that no call is in progress when it closes a file.
type osFile struct {
	fd      int
	name    string
	noNow   atomic.Bool   // the file system does not support RWF_NOWAIT
	noHole  atomic.Bool   // the file system cannot punch holes
	blocky  bool          // the file system looks at all blocks of a folio to write one (ext4), or may
	hasty   bool          // the file system marks new blocks as written too early
	direct  *directWrites // nil: the file system is not known to mix direct and cached writes safely
	durable int           // the file opened for WriteDurable; 0: not yet
	recent  recentWrites
}

func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pread(f.fd, p[done:], off+int64(done))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return done, pathError("read", f.name, err)
		case n == 0:
			return done, io.EOF
		}
		done += n
	}
	return done, nil
}

func (f *osFile) ReadNow(p []byte, off int64) (int, error) {
	if f.noNow.Load() {
		return 0, ErrWouldBlock
	}
	if len(p) == 0 {
		return 0, nil
	}
	n, errno := preadNow(f.fd, p, off)
	return f.readNow(len(p), n, errno)
}

// readNow interprets the result of a read of want bytes with RWF_NOWAIT. Only a complete read says
// anything about the file. Linux 5.9 and 5.10 return 0, as at the end of the file, if the data are
// not in memory (readv(2)), and other kernels and file systems differ in what they return for a
// read that would wait.
func (f *osFile) readNow(want, n int, errno syscall.Errno) (int, error) {
	if errno == 0 && n == want {
		return n, nil
	}
	if errno == unix.EOPNOTSUPP || errno == unix.ENOSYS || errno == unix.EINVAL {
		f.noNow.Store(true)
	}
	return 0, ErrWouldBlock
}

// preadNow is preadv2 with RWF_NOWAIT, without the allocations of package unix. It is never
// announced to the Go scheduler, whatever its size: the call does not wait and copies 128 KiB in
// some ten microseconds, while announcing may wake the scheduler's watchdog thread.
func preadNow(fd int, p []byte, off int64) (int, syscall.Errno) {
	iov := unix.Iovec{Base: &p[0], Len: uint64(len(p))}
	n, _, errno := syscall.RawSyscall6(unix.SYS_PREADV2, uintptr(fd), uintptr(unsafe.Pointer(&iov)), 1, uintptr(off), 0, unix.RWF_NOWAIT)
	runtime.KeepAlive(p)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

func (f *osFile) WriteAt(p []byte, off int64) (int, error) {
	return f.write(len(p), off, func(from, to int) (int, error) { return pwrite(f.fd, p[from:to], off+int64(from)) })
}

func (f *osFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	length := 0
	for _, p := range bufs {
		length += len(p)
	}
	return f.write(length, off, func(from, to int) (int, error) {
		var room [maxIovecs]unix.Iovec
		iovecs, bytes := cut(room[:0], bufs, from, to)
		return pwritev(f.fd, iovecs, off+int64(from), bytes)
	})
}

// write writes the whole range by calls of part, which are limited to maxWrite bytes where larger
// ones would slow down later writes.
func (f *osFile) write(length int, off int64, part func(from, to int) (int, error)) (int, error) {
	limit := length
	if f.blocky && length > maxWrite && !f.recent.add(off, int64(length)) {
		limit = maxWrite
	}
	f.reserve(off, int64(length))
	done := 0
	for done < length {
		n, err := part(done, min(length, done+limit))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return done, pathError("write", f.name, err)
		case n == 0:
			return done, pathError("write", f.name, io.ErrShortWrite)
		}
		done += n
	}
	return done, nil
}

func (f *osFile) WriteBack(off, length int64) {
	_ = unix.SyncFileRange(f.fd, off, length, unix.SYNC_FILE_RANGE_WRITE) // Sync reports the errors
}

func (f *osFile) AwaitWriteBack(off, length int64) error {
	// Only the wait clears a write error. The first call also fails if a filter forbids it.
	if unix.SyncFileRange(f.fd, off, length, unix.SYNC_FILE_RANGE_WRITE) != nil {
		return nil
	}
	if err := unix.SyncFileRange(f.fd, off, length, unix.SYNC_FILE_RANGE_WAIT_AFTER); err != nil {
		return pathError("sync", f.name, err)
	}
	return nil
}

func (f *osFile) Punch(off, length int64) error {
	if f.noHole.Load() {
		return nil
	}
	for {
		err := unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, length)
		switch err {
		case nil:
			return nil
		case unix.EINTR:
		case unix.EOPNOTSUPP, unix.ENOSYS:
			f.noHole.Store(true)
			return nil
		default:
			return pathError("punch", f.name, err)
		}
	}
}

func (f *osFile) Hole(off, length int64) (bool, error) {
	for {
		data, err := unix.Seek(f.fd, off, unix.SEEK_DATA)
		switch err {
		case nil:
			return data >= off+length, nil
		case unix.ENXIO: // only holes up to the end
			return true, nil
		case unix.EINTR:
		case unix.EINVAL:
			return false, nil
		default:
			return false, pathError("seek", f.name, err)
		}
	}
}

func (f *osFile) Truncate(size int64) error {
	if err := unix.Ftruncate(f.fd, size); err != nil {
		return pathError("truncate", f.name, err)
	}
	return nil
}

func (f *osFile) Size() (int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return 0, pathError("stat", f.name, err)
	}
	return st.Size, nil
}

// Sync must not be repeated after an error: the kernel has forgotten the pages that it failed to
// write (R8).
func (f *osFile) Sync() error {
	defer f.recent.forget()
	for {
		switch err := unix.Fdatasync(f.fd); err {
		case nil:
			return nil
		case unix.EINTR: // interrupted by a signal before it began
		default:
			return pathError("sync", f.name, err)
		}
	}
}

func (f *osFile) Close() error {
	if f.durable != 0 {
		_ = unix.Close(f.durable) // it has no unreported errors
	}
	if err := unix.Close(f.fd); err != nil {
		return pathError("close", f.name, err)
	}
	return nil
}
