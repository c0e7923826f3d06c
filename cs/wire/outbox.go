package wire

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire/polling"
)

const (
	// gatherMax is the most buffers one system call writes (IOV_MAX of Linux).
	gatherMax = 1024
	// callerRounds is how many times a sender writes before it leaves the rest to the writer
	// goroutine.
	callerRounds = 4
)

// bufferOwner is called when its buffer has been sent, or never will be, and may be reused.
type bufferOwner interface{ left() }

// sendBuffer is memory to send.
type sendBuffer struct {
	p     []byte
	owner bufferOwner // may be nil
}

// outbox is the sending side of a connection. Buffers are sent in the order in which they were
// pushed. One goroutine at a time writes, the flusher: either a sender that has found the outbox
// idle, and never blocks, or the writer goroutine, which waits for the socket.
type outbox struct {
	raw  syscall.RawConn // nil: the connection has no file descriptor (plain.go)
	nc   net.Conn
	seal *sealed       // nil: buffers are sent as they are
	now  func() error  // writes as much of the gathered buffers as possible without waiting; nil: the connection cannot do that
	wake chan struct{} // tells the writer goroutine that it is the flusher now

	written atomic.Uint64 // bytes sent, of all that were pushed

	mu      sync.Mutex
	changed sync.Cond // signals changes of busy and dead and, for hasLeft, of round
	queue   []sendBuffer
	head    int
	pushed  uint64 // bytes
	busy    bool   // there is a flusher
	calling bool   // the flusher is in its system call, or about to begin it
	round   uint64 // system calls accounted for
	asking  int    // goroutines in hasLeft
	dead    bool   // nothing is sent any more
	err     error
	stopped bool

	// Used only by the flusher.
	iov   []unix.Iovec
	drain func(fd uintptr) bool // writes until the queue is empty
	n     int
	errno syscall.Errno
	plain []byte // buffer for one Write if there is no file descriptor
}

func newOutbox(nc net.Conn, seal *sealed) (*outbox, error) {
	o := &outbox{nc: nc, seal: seal, wake: make(chan struct{}, 1)}
	o.changed.L = &o.mu
	sc, ok := nc.(syscall.Conn)
	if !ok {
		if p, ok := nc.(*pipe); ok {
			o.now = func() error { return o.offer(p) }
		}
		go o.plainWriter()
		return o, nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	tune(nc, raw)
	o.raw = raw
	try := func(fd uintptr) bool { o.write(fd); return true }
	o.now = func() error { return raw.Write(try) }
	o.drain = o.drainReady
	go o.writer()
	return o, nil
}

// push adds a buffer; the caller holds mu and has seen that the outbox is not dead. It returns the
// place in the stream where the buffer ends.
func (o *outbox) push(p []byte, owner bufferOwner) uint64 {
	o.queue = append(o.queue, sendBuffer{p, owner})
	o.pushed += uint64(len(p))
	return o.pushed
}

// flushUnlock sends as much as possible without blocking, and releases mu, which the caller holds.
func (o *outbox) flushUnlock() {
	if o.busy || o.dead || o.head == len(o.queue) {
		o.mu.Unlock()
		return
	}
	o.busy = true
	if o.now == nil {
		o.mu.Unlock()
		o.wake <- struct{}{}
		return
	}
	for range callerRounds {
		o.gather()
		o.mu.Unlock()
		err := o.now()
		o.mu.Lock()
		more := o.account(err)
		if !more {
			o.mu.Unlock()
			return
		}
		if o.errno == syscall.EAGAIN {
			break
		}
	}
	o.mu.Unlock()
	o.wake <- struct{}{} // does not block: only the one flusher sends this
}

// gather collects the first buffers of the queue; mu is held.
func (o *outbox) gather() {
	o.calling = true
	o.iov = o.iov[:0]
	for i := o.head; i < len(o.queue) && len(o.iov) < gatherMax; i++ {
		p := o.queue[i].p
		o.iov = append(o.iov, unix.Iovec{Base: &p[0], Len: uint64(len(p))})
	}
}

// write makes one system call. An error shuts the socket down, so that the reading side ends too.
func (o *outbox) write(fd uintptr) {
	n, errno := o.send(fd)
	switch errno {
	case 0:
		o.n, o.errno = n, 0
	case syscall.EAGAIN, syscall.EINTR:
		o.n, o.errno = 0, errno
	default:
		o.n, o.errno = 0, errno
		_ = unix.Shutdown(int(fd), unix.SHUT_RDWR)
	}
}

func (o *outbox) send(fd uintptr) (int, syscall.Errno) {
	if o.seal != nil {
		return o.seal.send(fd, o.iov)
	}
	return polling.Send(fd, o.iov)
}

// offer is write for a pipe.
func (o *outbox) offer(p *pipe) (err error) {
	o.errno = 0
	if o.n, err = p.out.offer(o.iov); o.n == 0 {
		o.errno = syscall.EAGAIN
	}
	return err
}

// account removes the bytes that were sent from the queue; mu is held. It reports whether more are
// queued. If not, the outbox has no flusher any more.
func (o *outbox) account(err error) (more bool) {
	o.calling = false
	o.round++
	clear(o.iov) // else they would keep the sender's memory alive
	if err == nil && o.errno != 0 && o.errno != syscall.EAGAIN && o.errno != syscall.EINTR {
		err = o.errno
	}
	if err != nil {
		o.kill(err)
	} else {
		o.advance(o.n)
	}
	if o.dead {
		o.discard()
	}
	more = o.head < len(o.queue)
	if !more {
		o.queue, o.head = o.queue[:0], 0
		o.busy = false
	}
	if !more || o.asking > 0 {
		o.changed.Broadcast()
	}
	return more
}

// advance removes n bytes from the queue, and counts them as sent; mu is held.
func (o *outbox) advance(n int) {
	o.written.Add(uint64(n))
	for n > 0 {
		front := &o.queue[o.head]
		if n < len(front.p) {
			front.p = front.p[n:]
			break
		}
		n -= len(front.p)
		o.pop()
	}
	if o.head > gatherMax && o.head > len(o.queue)/2 {
		rest := copy(o.queue, o.queue[o.head:])
		clear(o.queue[rest:])
		o.queue, o.head = o.queue[:rest], 0
	}
}

func (o *outbox) pop() {
	owner := o.queue[o.head].owner
	o.queue[o.head] = sendBuffer{}
	o.head++
	if owner != nil {
		owner.left()
	}
}

// discard drops all queued buffers; mu is held and no goroutine writes.
func (o *outbox) discard() {
	for o.head < len(o.queue) {
		o.pop()
	}
}

// kill makes the outbox dead; mu is held.
func (o *outbox) kill(err error) {
	if !o.dead {
		o.dead, o.err = true, err
		o.changed.Broadcast()
	}
}

// stop makes the outbox dead, and waits until no goroutine reads the memory of its buffers any
// more. The socket is closed already.
func (o *outbox) stop(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kill(err)
	for o.busy {
		o.changed.Wait()
	}
	o.discard()
	if !o.stopped {
		o.stopped = true
		close(o.wake) // ends the writer goroutine; there is no flusher any more
	}
}

// waitEmpty waits until everything that was pushed has been sent. It returns false if the outbox is
// dead.
func (o *outbox) waitEmpty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.busy && !o.dead {
		o.changed.Wait()
	}
	return !o.dead
}

// hasLeft reports whether the stream was sent up to end. Between its system call and its
// accounting, the flusher has sent more than the counter says. So before hasLeft returns false, it
// waits for that one call, which never blocks.
func (o *outbox) hasLeft(end uint64) bool {
	if o.written.Load() >= end {
		return true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.asking++
	for round := o.round; o.written.Load() < end && o.calling && o.round == round; {
		o.changed.Wait()
	}
	o.asking--
	return o.written.Load() >= end
}

// writer is the goroutine that waits for the socket.
func (o *outbox) writer() {
	for range o.wake {
		err := o.raw.Write(o.drain)
		if err == nil {
			continue
		}
		o.mu.Lock()
		o.n, o.errno = 0, 0
		o.account(err)
		o.mu.Unlock()
	}
}

// drainReady writes until the queue is empty (true), or the socket is full (false). It is then
// called again when the socket has room.
func (o *outbox) drainReady(fd uintptr) bool {
	for {
		o.mu.Lock()
		o.gather()
		o.mu.Unlock()
		o.write(fd)
		o.mu.Lock()
		more := o.account(nil)
		o.mu.Unlock()
		if !more {
			return true
		}
		if o.errno == syscall.EAGAIN {
			return false
		}
	}
}
