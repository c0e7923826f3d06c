package polling

import (
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// blockingTime is the longest wait in one system call. After 10 ms the Go scheduler's watchdog
	// takes the goroutine's processor away, and begins to check every 20 us again.
	blockingTime = 8 * time.Millisecond
	// yieldInterval is how often a waiting goroutine yields. One that has not been scheduled for 10 ms
	// loses its processor in every system call.
	yieldInterval = 4 * time.Millisecond
	// briefTime is the timeout of BriefWait. The kernel adds up to 50 µs of timer slack.
	briefTime = 60 * time.Microsecond
)

// blockingReaders counts the process's readers that wait in a system call.
var blockingReaders atomic.Int32

// mayBlock counts one more reader in blockingReaders, and reports whether that many may wait. Each
// of them keeps its processor.
func mayBlock() bool { return int(blockingReaders.Add(1)) <= runtime.GOMAXPROCS(0)/2 }

// BriefWait waits until a socket can be read, but only about as long as a fast disk needs for a
// read. It returns EAGAIN after that time, and EBUSY at once if too many readers are waiting.
func BriefWait(fd uintptr) syscall.Errno {
	defer blockingReaders.Add(-1)
	if !mayBlock() {
		return syscall.EBUSY
	}
	socket, timeout := unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}, unix.NsecToTimespec(briefTime.Nanoseconds())
	_, _, _ = syscall.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&socket)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if socket.Revents == 0 { // also after a signal
		return syscall.EAGAIN
	}
	return 0
}

// BlockingReader waits for the next message inside the system call that receives it. It is for
// peers that send one message at a time.
//
// This takes one system call for each message. A reader that sleeps by means of the Go runtime
// needs four, and another thread or goroutine has to wake it. It also keeps the scheduler's
// watchdog thread quiet. The watchdog sleeps while all processors of the scheduler are idle, and a
// system call that may take long, such as a sync, wakes it; for a millisecond it then checks every
// 20 us whether the call has ended. A BlockingReader keeps its processor, so the watchdog finds
// that in use, and checks less and less often.
//
// Only the goroutine that reads may use it. The zero value is ready.
type BlockingReader struct {
	backoff Backoff
	yielded time.Time
}

// Receive waits for a moment for a message on a socket of TakeBlocking; on other sockets it does
// not wait. EAGAIN means that no message has come, or that waiting was not worthwhile.
func (d *BlockingReader) Receive(fd uintptr, p []byte) (int, syscall.Errno) {
	if !d.backoff.Due() {
		return 0, syscall.EAGAIN
	}
	defer blockingReaders.Add(-1)
	if !mayBlock() {
		return 0, syscall.EAGAIN
	}
	if now := time.Now(); now.Sub(d.yielded) >= yieldInterval {
		d.yielded = now
		runtime.Gosched()
	}
	for {
		n, errno := receive(fd, p, 0)
		switch errno {
		case syscall.EINTR:
			runtime.Gosched() // the runtime has interrupted the call to get the processor
			continue
		case syscall.EAGAIN:
			d.backoff.Failed(maxSkipped)
		default:
			d.backoff.Succeeded()
		}
		return n, errno
	}
}
