package cache

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aioFile reads by the kernel's asynchronous I/O (io_submit(2)). A pread would keep a thread of the
// Go scheduler for as long as the SSD takes, so that a small host had only a few reads in flight.
// Whatever the kernel refuses or fails is read again by pread, which reports the error.
type aioFile struct {
	osFile
	context uintptr
	event   *os.File // counts ended reads; the scheduler polls it
	reads   [maxReads]aioRead
	free    chan *aioRead
	started sync.Once // reap, with the first reads that overlap
	reaping sync.WaitGroup
}

// aioRead is one read in flight.
type aioRead struct {
	control aioControl
	result  chan int64 // bytes, or a negative errno
}

// aioControl is struct iocb, on a little-endian machine.
type aioControl struct {
	index     uint64
	_         uint32
	rwFlags   uint32
	_         uint32 // the operation, IOCB_CMD_PREAD, and the priority
	file      uint32
	address   uint64
	length    uint64
	offset    int64
	_         uint64
	flags     uint32
	eventFile uint32
}

// aioEvent is struct io_event.
type aioEvent struct {
	index  uint64
	_      uint64
	result int64
	_      int64
}

// aioNotify is IOCB_FLAG_RESFD.
const aioNotify = 1

// withAIO returns the file as it is if the kernel has no asynchronous I/O to spare.
func withAIO(f osFile) File {
	a := &aioFile{osFile: f, free: make(chan *aioRead, maxReads)}
	event, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return f
	}
	a.event = os.NewFile(uintptr(event), "eventfd")
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, maxReads, uintptr(unsafe.Pointer(&a.context)), 0); errno != 0 {
		_ = a.event.Close()
		return f
	}
	for i := range a.reads {
		a.reads[i] = aioRead{aioControl{index: uint64(i), rwFlags: unix.RWF_NOWAIT, file: uint32(f.Fd()),
			flags: aioNotify, eventFile: uint32(event)}, make(chan int64, 1)}
		a.free <- &a.reads[i]
	}
	return a
}

// ReadAt implements File.
func (a *aioFile) ReadAt(p []byte, offset int64) (int, error) {
	r := <-a.free
	defer func() { a.free <- r }()
	if alone := len(a.free) == maxReads-1; !alone && len(p) > 0 { // a single read is faster by pread
		a.started.Do(func() { a.reaping.Go(a.reap) })
		if a.submit(r, p, offset) && <-r.result == int64(len(p)) {
			runtime.KeepAlive(p)
			return len(p), nil
		}
	}
	return a.osFile.ReadAt(p, offset)
}

// submit reports whether the kernel has taken the read. p is on the heap, so it does not move.
func (a *aioFile) submit(r *aioRead, p []byte, offset int64) bool {
	c := &r.control
	c.address, c.length, c.offset = uint64(uintptr(unsafe.Pointer(&p[0]))), uint64(len(p)), offset
	n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&c)))
	return errno == 0 && n == 1
}

// reap hands out the results until the file is closed.
func (a *aioFile) reap() {
	var count [8]byte
	var events [maxReads]aioEvent
	var now unix.Timespec
	for {
		if _, err := a.event.Read(count[:]); err != nil {
			return
		}
		n, _, errno := uintptr(0), uintptr(0), unix.EINTR
		for errno == unix.EINTR {
			n, _, errno = unix.Syscall6(unix.SYS_IO_GETEVENTS, a.context, 0, maxReads, uintptr(unsafe.Pointer(&events)), uintptr(unsafe.Pointer(&now)), 0)
		}
		for i := 0; errno == 0 && i < int(n); i++ {
			a.reads[events[i].index].result <- events[i].result
		}
	}
}

// Close implements File. No read is in flight.
func (a *aioFile) Close() error {
	err := a.event.Close()
	a.reaping.Wait()
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0) // it fails for unknown contexts only
	return errors.Join(err, a.osFile.Close())
}
