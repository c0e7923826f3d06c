package wire

import (
	"io"
	"net"
	"syscall"

	"pstorage/cs/wire/polling"
)

// intake reads from a connection. Like those of the outbox, its system calls are short, so they are
// not announced to the Go scheduler (RawSyscall). In an idle process, announcing a call wakes the
// scheduler's watchdog thread, which then checks every 20 us whether the call has ended. That costs
// more than the call.
type intake struct {
	nc     net.Conn
	raw    syscall.RawConn // nil: the connection has no file descriptor
	sealed *sealed         // nil: what comes is not encrypted
	try    func(fd uintptr) bool
	wait   func(fd uintptr) bool
	peek   func(fd uintptr) bool
	pause  func(fd uintptr) bool
	check  func(fd uintptr) bool
	p      []byte
	n      int
	errno  syscall.Errno

	expectsMore func() bool // tells whether the other side is to send next
	polling     polling.Reader
	mayBlock    bool // the reader has nothing else to do
	blocking    polling.BlockingReader
}

func (in *intake) init(nc net.Conn, out *outbox, soon func() bool) {
	in.nc, in.raw, in.sealed, in.try, in.expectsMore = nc, out.raw, out.seal, in.once, soon
	in.wait = func(fd uintptr) bool { in.receiveBlocking(fd); return true }
	in.pause = func(fd uintptr) bool { in.receiveSoon(fd); return true }
	in.peek = func(fd uintptr) bool { in.receiveNow(fd); return true }
	in.check = func(fd uintptr) bool { in.errno = polling.Peek(fd); return true }
}

// read waits for data and reads as much as is there into p.
func (in *intake) read(p []byte) (int, error) {
	if in.raw == nil || len(p) == 0 {
		return in.nc.Read(p)
	}
	return in.use(p, in.try)
}

// await reads what is there, or arrives within a moment, into p. If nothing does, it returns
// EAGAIN.
func (in *intake) await(p []byte) (int, error) { return in.use(p, in.wait) }

// poll reads what has already arrived into p. If nothing has, or if the connection cannot tell, it
// returns EAGAIN.
func (in *intake) poll(p []byte) (int, error) {
	if in.raw == nil || len(p) == 0 {
		return 0, syscall.EAGAIN
	}
	return in.use(p, in.peek)
}

// brief reads what is there, or arrives within a polling.BriefWait, into p. Otherwise it returns
// the error of that wait.
func (in *intake) brief(p []byte) (int, error) { return in.use(p, in.pause) }

// hasArrived reports whether the socket has data. It is true if the connection cannot tell.
func (in *intake) hasArrived() bool {
	return in.raw == nil || in.raw.Read(in.check) != nil || in.errno != syscall.EAGAIN
}

func (in *intake) use(p []byte, f func(fd uintptr) bool) (int, error) {
	in.p = p
	err := in.raw.Read(f)
	in.p = nil
	switch {
	case err != nil:
		return 0, err
	case in.errno == syscall.EPROTO && in.sealed != nil:
		return 0, in.sealed.failed
	case in.errno != 0:
		return 0, in.errno
	case in.n == 0:
		return 0, io.EOF
	}
	return in.n, nil
}

func (in *intake) once(fd uintptr) bool {
	if in.mayBlock && in.polling.Asleep() && in.receiveBlocking(fd) {
		return true
	}
	for {
		if in.receiveNow(fd); in.errno == syscall.EAGAIN {
			if in.expectsMore() && in.polling.Again() {
				continue
			}
			return in.mayBlock && in.receiveBlocking(fd)
		}
		in.polling.Came()
		return true
	}
}

// receiveNow receives without waiting.
func (in *intake) receiveNow(fd uintptr) {
	for in.errno = syscall.EINTR; in.errno == syscall.EINTR; {
		if in.sealed == nil {
			in.n, in.errno = polling.Receive(fd, in.p)
		} else {
			in.n, in.errno = in.sealed.receive(fd, in.p, nil)
		}
	}
}

// receiveSoon receives data that arrives within a brief wait. TLS may hold some that the socket no
// longer shows.
func (in *intake) receiveSoon(fd uintptr) {
	if in.sealed != nil {
		if in.receiveNow(fd); in.errno != syscall.EAGAIN {
			return
		}
	}
	if in.errno = polling.BriefWait(fd); in.errno == 0 {
		in.receiveNow(fd)
	}
}

// receiveBlocking waits a moment for data. It returns false if none has come.
func (in *intake) receiveBlocking(fd uintptr) bool {
	if in.sealed == nil {
		in.n, in.errno = in.blocking.Receive(fd, in.p)
	} else {
		in.n, in.errno = in.sealed.receive(fd, in.p, &in.blocking)
	}
	return in.errno != syscall.EAGAIN
}
