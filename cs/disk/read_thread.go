package disk

import (
	"encoding/binary"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// threadIdle is how long the thread of a ReadQueue waits for a new read before it ends.
	threadIdle = 2 * time.Second
	// submitPause is the pause after the kernel has refused requests, usually for lack of memory.
	submitPause = time.Millisecond
	// wakeSlot identifies the request that reads the eventfd.
	wakeSlot = queueReads
)

// readThread submits and reaps the reads of a ReadQueue. It needs a thread of its own, because the
// kernel finishes a buffered read on the thread that submitted it. Any other thread of the Go
// runtime might be blocked in a sync by then.
type readThread struct {
	ring    *ring
	eventfd int
	counter [8]byte // receives the value of the eventfd
	slots   [queueReads]readSlot
	free    []int
	timeout unix.Timespec
	arg     ringWaitArg
}

// readSlot is a file read in progress. It keeps the buffer from being collected.
type readSlot struct {
	of     *QueuedRead
	length int
}

// ringWaitArg is struct io_uring_getevents_arg.
type ringWaitArg struct {
	_       [2]uint64
	timeout uint64 // address of a timespec
}

func (q *ReadQueue) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	t, err := newReadThread()
	if err != nil {
		q.giveUp()
		return
	}
	defer t.close()
	var batch []*QueuedRead
	for {
		batch = q.take(t, batch)
		for _, r := range batch {
			t.add(r)
		}
		idle := t.submitAndWait()
		t.collect()
		clear(batch)
		var reaped int
		batch, reaped = t.reap(batch[:0])
		q.woken(reaped)
		if len(batch) > 0 {
			q.done(batch)
			clear(batch)
			batch = batch[:0]
		} else if idle && q.retire() {
			return
		}
	}
}

func newReadThread() (*readThread, error) {
	r, err := newRing(queueReads+1, ringDeferWork, ringWaitTimeout)
	if err == unix.EINVAL { // before Linux 6.1
		r, err = newRing(queueReads+1, 0, ringWaitTimeout)
	}
	if err != nil {
		return nil, err
	}
	t := &readThread{ring: r, timeout: unix.NsecToTimespec(threadIdle.Nanoseconds())}
	if t.eventfd, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		r.close()
		return nil, err
	}
	t.arg.timeout = uint64(uintptr(unsafe.Pointer(&t.timeout)))
	for i := range t.slots {
		t.free = append(t.free, i)
	}
	t.ring.push(readRequest(t.eventfd, t.counter[:], 0, wakeSlot))
	return t, nil
}

// close first completes the read of the eventfd, whose buffer the kernel could otherwise still use.
func (t *readThread) close() {
	t.wake()
	for t.ring.seen.Load() == t.ring.done.Load() {
		t.submitAndWait()
	}
	t.ring.close()
	_ = unix.Close(t.eventfd)
}

// wake ends the thread's wait. The call does not block, so it is not announced to the scheduler.
func (t *readThread) wake() {
	var one [8]byte
	binary.NativeEndian.PutUint64(one[:], 1)
	_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, uintptr(t.eventfd), uintptr(unsafe.Pointer(&one)), uintptr(len(one)))
}

// add queues the requests of a read. ReadQueue.Start has ensured that there are enough slots.
func (t *readThread) add(r *QueuedRead) {
	for _, read := range r.all {
		slot := t.free[len(t.free)-1]
		t.free = t.free[:len(t.free)-1]
		t.slots[slot] = readSlot{r, len(read.p)}
		t.ring.push(readRequest(read.f.(*osFile).fd, read.p, read.off, slot))
	}
}

// submitAndWait submits the queued requests and waits for a result. It reports whether none has
// arrived within threadIdle.
func (t *readThread) submitAndWait() (idle bool) {
	r := t.ring
	_, _, errno := syscall.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), uintptr(r.made.Load()-r.taken.Load()), 1,
		ringGetEvents|ringExtendedArg, uintptr(unsafe.Pointer(&t.arg)), unsafe.Sizeof(t.arg))
	if errno != 0 && errno != unix.EINTR && errno != unix.ETIME {
		time.Sleep(submitPause)
	}
	return errno == unix.ETIME
}

// collect makes the kernel post the results of all reads whose data have arrived. A wait ends with
// the first of them, and the others would need a reply of their own.
func (t *readThread) collect() {
	r, inProgress := t.ring, uint32(queueReads-len(t.free))
	for before := r.seen.Load(); before != r.done.Load() && r.done.Load()-r.seen.Load() < inProgress; {
		before = r.done.Load()
		_, _, _ = syscall.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), 0, 0, ringGetEvents, 0, 0)
	}
}

// reap appends the completed reads to done. It also returns the number of file reads that ended.
func (t *readThread) reap(done []*QueuedRead) (_ []*QueuedRead, reaped int) {
	for result := range t.ring.reaped {
		if result.user == wakeSlot {
			t.ring.push(readRequest(t.eventfd, t.counter[:], 0, wakeSlot))
			continue
		}
		slot := &t.slots[result.user]
		r := slot.of
		r.Failed = r.Failed || int(result.res) != slot.length
		if r.left--; r.left == 0 {
			done = append(done, r)
		}
		*slot = readSlot{}
		t.free = append(t.free, int(result.user))
		reaped++
	}
	return done, reaped
}
