package disk

import (
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// smallWrite is the largest write that WriteAt may make without announcing it to the Go scheduler,
	// if no stall is expected. Copying that much takes some fifty microseconds at most. Announcing
	// costs more, as the scheduler's watchdog thread then checks for calls that take longer than
	// twenty.
	smallWrite = 512 << 10
	// stallThreshold is the duration from which a small write counts as stalled by the file system.
	// The kernel pauses a process that writes faster than the disk for longer than that. A thread that
	// waits for a processor mostly waits for less.
	stallThreshold = 5 * time.Millisecond
	// stallMemory is how many writes after a stall are announced to the Go scheduler.
	stallMemory = 1000
)

// stalls remembers that writes into the page cache were held up, as happens when a disk cannot keep
// up.
//
// A write that does not wait is not announced to the Go scheduler. In an idle process, announcing
// wakes the scheduler's watchdog thread, which costs more than the write. But if an unannounced
// write has to wait, it keeps one of the scheduler's processors from running other goroutines, and
// garbage collection from starting. So only one write at a time goes unannounced, none does on a
// single processor, and after a stall all writes are announced for a while. So the process answers
// pings, whatever a disk does.
type stalls struct {
	wary  atomic.Int32
	quiet atomic.Bool // an unannounced write is in progress
}

// enter reports whether a write may go unannounced. If so, the caller calls leave after it.
func (s *stalls) enter() bool {
	return !s.expected() && several && s.quiet.CompareAndSwap(false, true)
}

func (s *stalls) leave() { s.quiet.Store(false) }

// several tells whether the scheduler has more than one processor.
var several = runtime.GOMAXPROCS(0) > 1

// expected tells whether the next write may have to wait.
func (s *stalls) expected() bool { return s.wary.Load() > 0 }

// seen records how long a write took.
func (s *stalls) seen(took time.Duration) {
	if took >= stallThreshold {
		s.wary.Store(stallMemory)
	} else if s.expected() {
		s.wary.Add(-1)
	}
}

// writes covers the writes to all files, because they stall for a common reason: the disk, or the
// machine's memory.
var writes stalls

// pwrite is unix.Pwrite, but announces only writes that are large or may wait.
func pwrite(fd int, p []byte, off int64) (int, error) {
	return write(unix.SYS_PWRITE64, fd, unsafe.Pointer(unsafe.SliceData(p)), len(p), off, len(p))
}

// pwritev is pwrite of several buffers; bytes is their total length.
func pwritev(fd int, iovecs []unix.Iovec, off int64, bytes int) (int, error) {
	return write(unix.SYS_PWRITEV, fd, unsafe.Pointer(unsafe.SliceData(iovecs)), len(iovecs), off, bytes)
}

// write makes a system call that writes from memory at from: count bytes, or count iovecs. bytes is
// the total length.
func write(call uintptr, fd int, from unsafe.Pointer, count int, off int64, bytes int) (int, error) {
	var n uintptr
	var errno syscall.Errno
	if bytes > smallWrite {
		n, _, errno = syscall.Syscall6(call, uintptr(fd), uintptr(from), uintptr(count), uintptr(off), 0, 0)
		return wrote(n, errno)
	}
	begin := time.Now()
	if writes.enter() {
		n, _, errno = syscall.RawSyscall6(call, uintptr(fd), uintptr(from), uintptr(count), uintptr(off), 0, 0)
		writes.leave()
	} else {
		n, _, errno = syscall.Syscall6(call, uintptr(fd), uintptr(from), uintptr(count), uintptr(off), 0, 0)
	}
	writes.seen(time.Since(begin))
	return wrote(n, errno)
}

func wrote(n uintptr, errno syscall.Errno) (int, error) {
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
