package disk

import (
	"io"
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// I/O priorities of Linux, encoded for ioprio_set: the class in the upper bits, the level in the
// lower ones.
const (
	ioprioWhoProcess = 1 // who: 0 is the calling thread
	ioprioDefault    = 0
	ioprioLowest     = 2<<13 | 7 // best effort, lowest level: the idle class could wait for ever on a busy disk
)

// osRaw reads past the page cache (O_DIRECT). The kernel first writes out newer data of the range,
// and does not cache what is read, so a scrub does not push the data of clients out of memory. On
// file systems without direct I/O, osRaw drops the range from the cache before each read instead.
// Its reads have the lowest I/O priority that is sure to be served.
type osRaw struct {
	osFile
	cached atomic.Bool // the file system has no direct reads
}

// OpenRaw implements FS.
func (o OS) OpenRaw(name string) (Raw, error) {
	f, err := openRaw(o.resolve(name), unix.O_RDONLY|unix.O_DIRECT)
	if err != unix.EINVAL {
		return f.orError(name, err)
	}
	f, err = openRaw(o.resolve(name), unix.O_RDONLY)
	if err == nil {
		f.cached.Store(true)
	}
	return f.orError(name, err)
}

func (f *osRaw) orError(name string, err error) (Raw, error) {
	if err != nil {
		return nil, pathError("open", name, err)
	}
	f.name = name
	return f, nil
}

// openRaw opens the file, and returns the plain error of the system call.
func openRaw(name string, flags int) (*osRaw, error) {
	for {
		fd, err := unix.Open(name, flags|unix.O_CLOEXEC|unix.O_NOATIME, 0)
		if err == unix.EPERM {
			fd, err = unix.Open(name, flags|unix.O_CLOEXEC, 0)
		}
		switch err {
		case nil:
			return &osRaw{fd: fd}, nil
		case unix.EINTR:
		default:
			return nil, err
		}
	}
}

func (f *osRaw) ReadAt(p []byte, off int64) (int, error) {
	runtime.LockOSThread() // the I/O priority belongs to the thread
	defer runtime.UnlockOSThread()
	ioprio(ioprioLowest)
	defer ioprio(ioprioDefault)
	for done := 0; done < len(p); {
		if f.cached.Load() {
			_ = unix.Fadvise(f.fd, off, int64(len(p)), unix.FADV_DONTNEED)
		}
		n, err := unix.Pread(f.fd, p[done:], off+int64(done))
		switch {
		case err == unix.EINTR:
			continue
		case err == unix.EINVAL && !f.cached.Load(): // the device needs a larger alignment
			if err := f.buffered(); err != nil {
				return done, err
			}
			continue
		case err != nil:
			return done, pathError("read", f.name, err)
		case n == 0:
			return done, io.EOF
		}
		done += n
	}
	return len(p), nil
}

// buffered switches the file from direct to cached reads.
func (f *osRaw) buffered() error {
	if _, err := unix.FcntlInt(uintptr(f.fd), unix.F_SETFL, 0); err != nil {
		return pathError("fcntl", f.name, err)
	}
	f.cached.Store(true)
	return nil
}

// ioprio sets the calling thread's I/O priority. If that is not allowed, the reads have the usual
// one.
func ioprio(priority uintptr) {
	_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioprioWhoProcess, 0, priority)
}
