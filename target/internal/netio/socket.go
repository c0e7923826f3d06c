package netio

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire/polling"
)

// MaxVectors is how many pieces one system call writes.
const MaxVectors = 128

// Socket writes several pieces with one system call that does not block. It exists only for
// connections that are sockets of the operating system. For others (pipes in tests) the writer
// goroutine does all writing.
type Socket struct {
	raw  syscall.RawConn
	once func(fd uintptr) bool // writes what it can and never waits
	wait func(fd uintptr) bool // waits until it could write something

	vec  [MaxVectors]unix.Iovec
	iov  []unix.Iovec // what is left, of vec
	err  error
	more bool // something is left
	n    int  // bytes written

	poll   func(fd uintptr)
	hungUp bool // its result
}

// NewSocket returns nil if the connection is no socket of the operating system.
func NewSocket(c net.Conn) *Socket {
	sc, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	s := &Socket{raw: raw}
	s.once = func(fd uintptr) bool { s.writev(fd); return true }
	s.wait = func(fd uintptr) bool { s.writev(fd); return !s.more || s.err != nil || s.n > 0 }
	s.poll = s.pollHangUp
	return s
}

// Write writes as much of the pieces as it can without waiting. With wait set, it waits until it
// can write something. It returns how many bytes it has written.
func (s *Socket) Write(pieces [][]byte, wait bool) (int, error) {
	s.iov = s.vec[:0]
	for _, p := range pieces {
		v := unix.Iovec{Base: unsafe.SliceData(p)}
		v.SetLen(len(p))
		s.iov = append(s.iov, v)
	}
	s.err, s.n, s.more = nil, 0, len(s.iov) > 0
	f := s.once
	if wait {
		f = s.wait
	}
	if err := s.raw.Write(f); err != nil {
		return s.n, err
	}
	return s.n, s.err
}

func (s *Socket) writev(fd uintptr) {
	for s.more && s.err == nil {
		n, e := polling.Send(fd, s.iov)
		switch e {
		case 0:
			s.advance(n)
		case unix.EINTR:
		case unix.EAGAIN:
			return
		default:
			s.err = e
		}
	}
}

// advance removes what was written from the vectors.
func (s *Socket) advance(n int) {
	s.n += n
	for len(s.iov) > 0 && n >= int(s.iov[0].Len) {
		n -= int(s.iov[0].Len)
		s.iov = s.iov[1:]
	}
	if s.more = len(s.iov) > 0; s.more && n > 0 {
		s.iov[0].Base = (*byte)(unsafe.Add(unsafe.Pointer(s.iov[0].Base), n))
		s.iov[0].SetLen(int(s.iov[0].Len) - n)
	}
}

// IsClosed reports whether the peer has closed or reset the connection, even if some of its data is
// still unread. Only one goroutine may call it at a time, also during a Write.
func (s *Socket) IsClosed() bool { return s.raw.Control(s.poll) != nil || s.hungUp }

// pollHangUp never blocks, so it need not tell the runtime, whose monitor thread would wake up.
func (s *Socket) pollHangUp(fd uintptr) {
	request, timeout, e := unix.PollFd{Fd: int32(fd), Events: unix.POLLRDHUP}, unix.Timespec{}, unix.EINTR
	for e == unix.EINTR {
		_, _, e = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	}
	s.hungUp = e != 0 || request.Revents != 0
}
