package nbd

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire/polling"
)

// errAgain means that reading or writing would have to wait.
var errAgain = errors.New("the socket is not ready")

// maxVectors is how many pieces one system call writes at most. (The kernel's own limit is 1024.)
const maxVectors = 128

// unixBuffer is how many bytes a unix socket holds that the client has not read yet, if the system
// allows it; the kernel doubles the value for its own needs. By default a socket holds less than
// two large replies, so the server would wait after each.
const unixBuffer = 512 << 10

// grownWindow is how many bytes a client may send ahead of the reader if it sends large payloads
// and the system allows it.
const grownWindow = 4 << 20

// link is the byte stream of a connection in the transmission phase. One goroutine at a time reads,
// and one at a time writes.
type link interface {
	// read fills a and then b with the bytes that have arrived, and waits for the first. soon says
	// that no request of the client is under way, so it will send next.
	read(a, b []byte, soon bool) (int, error)
	// onWait makes read call f whenever it is about to wait. It is called before the first read.
	onWait(f func())
	// growWindow lets the client send further ahead of the reader.
	growWindow()
	// tryWrite writes as much as it can without waiting, from the beginning of the pieces. It returns
	// errAgain if that is nothing.
	tryWrite(pieces []piece) (int, error)
	// write is tryWrite, but waits until it can write something.
	write(pieces []piece) (int, error)
	// peerClosed reports whether the client has closed its side, even if bytes that it sent before are
	// still unread. Any goroutine may ask.
	peerClosed() bool
	// interrupt makes read fail, now and later.
	interrupt()
	// limitWrite makes write fail after a time.
	limitWrite(time.Duration)
	close()
}

// newLink returns the link of a connection after its negotiation.
func newLink(nc net.Conn, secure *tlsLink) (link, error) {
	if secure != nil {
		secure.tlsBuffer.begin()
		return secure, nil
	}
	return newSocket(nc)
}

// socket is a link on a TCP or unix socket. It uses system calls directly, to write several pieces
// at once and without waiting, from any goroutine.
type socket struct {
	conn net.Conn
	raw  syscall.RawConn

	// Arguments and results of the calls below. The functions are made once, so that a call allocates
	// nothing.
	readA, readB []byte
	readN        int
	readErr      error
	readFunc     func(fd uintptr) bool
	readVectors  [2]unix.Iovec
	soon         bool
	sleep        bool   // wait until there is something to read
	wait         func() // called before read sleeps
	polling      polling.Reader
	vectors      [maxVectors]unix.Iovec
	count        int
	waitWritable bool
	writeN       int
	writeErr     error
	writeFunc    func(fd uintptr) bool
	eager        atomic.Bool // acknowledge received data at once
}

func newSocket(conn net.Conn) (*socket, error) {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return nil, fmt.Errorf("%T: %w", conn, errNoSocket)
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil, err
	}
	if conn.LocalAddr().Network() == "unix" {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, unixBuffer) })
	}
	s := &socket{conn: conn, raw: raw, wait: func() {}}
	s.readFunc, s.writeFunc = s.readOnce, s.writeOnce
	return s, nil
}

func (s *socket) read(a, b []byte, soon bool) (int, error) {
	s.readA, s.readB, s.soon = a, b, soon
	err := s.raw.Read(s.readFunc)
	if err == nil && s.readErr == errAgain {
		s.wait() // not within Read: wait may close the socket, which waits for the end of Read
		s.sleep = true
		err = s.raw.Read(s.readFunc)
		s.sleep = false
	}
	if err != nil {
		return 0, err
	}
	if s.readErr == nil && s.readN == 0 {
		return 0, io.EOF
	}
	return s.readN, s.readErr
}

func (s *socket) readOnce(fd uintptr) bool {
	for {
		n, e := s.readCall(fd)
		if e != unix.EAGAIN {
			s.polling.Came()
		}
		switch e {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			if s.sleep {
				return false
			}
			if s.soon && s.polling.Again() {
				continue
			}
			s.readN, s.readErr = 0, errAgain
		case 0:
			s.readN, s.readErr = n, nil
		default:
			s.readN, s.readErr = 0, e
		}
		return true
	}
}

func (s *socket) readCall(fd uintptr) (int, syscall.Errno) {
	if len(s.readB) == 0 {
		return polling.Receive(fd, s.readA)
	}
	setVector(&s.readVectors[0], s.readA)
	setVector(&s.readVectors[1], s.readB)
	return polling.ReceiveInto(fd, s.readVectors[:])
}

func setVector(v *unix.Iovec, b []byte) {
	v.Base = &b[0]
	v.SetLen(len(b))
}

// growWindow enlarges the receive window before the kernel does so by itself. A client that once
// finds the socket full may prepare all of its other requests before it continues to send, as
// libnbd does. Their data has left the processor's cache by then.
//
// SO_RCVBUF would fix the size, and needs a privilege. But the kernel also makes room for the
// number of bytes in SO_RCVLOWAT, and keeps the room when that is reset (tcp_set_rcvlowat in
// net/ipv4/tcp.c).
//
// growWindow also makes the kernel acknowledge received data at once. After a reply the kernel
// assumes that both sides send in turn, and delays an acknowledgement until the next reply. That
// slows down a client with much to send, above all one that measures its rate by acknowledgements
// (BBR).
func (s *socket) growWindow() {
	if s.conn.LocalAddr().Network() == "unix" {
		return
	}
	s.eager.Store(true)
	_ = s.raw.Control(func(fd uintptr) {
		acknowledge(fd)
		for _, least := range [...]int{grownWindow, 1} {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, least)
		}
	})
}

// acknowledge makes the kernel acknowledge received data at once, until the next reply.
func acknowledge(fd uintptr) {
	on := int32(1)
	_, _, _ = syscall.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
}

// acknowledgeNow is acknowledge for a connection without a link.
func acknowledgeNow(nc net.Conn) {
	if sc, ok := nc.(syscall.Conn); ok && nc.LocalAddr().Network() != "unix" {
		if raw, err := sc.SyscallConn(); err == nil {
			_ = raw.Control(acknowledge)
		}
	}
}

func (s *socket) peerClosed() bool {
	p := unix.PollFd{Events: unix.POLLRDHUP}
	err := s.raw.Control(func(fd uintptr) {
		p.Fd = int32(fd)
		_, _, _ = syscall.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1, uintptr(unsafe.Pointer(&unix.Timespec{})), 0, 0, 0)
	})
	return err != nil || p.Revents != 0
}

func (s *socket) tryWrite(pieces []piece) (int, error) { return s.gather(pieces, false) }
func (s *socket) write(pieces []piece) (int, error)    { return s.gather(pieces, true) }

func (s *socket) gather(pieces []piece, wait bool) (int, error) {
	s.count = min(len(pieces), maxVectors)
	for i := range pieces[:s.count] {
		setVector(&s.vectors[i], pieces[i].bytes())
	}
	return s.send(wait)
}

// put is gather for a single piece.
func (s *socket) put(b []byte, wait bool) (int, error) {
	s.count = 1
	setVector(&s.vectors[0], b)
	return s.send(wait)
}

func (s *socket) send(wait bool) (int, error) {
	s.waitWritable = wait
	if err := s.raw.Write(s.writeFunc); err != nil {
		return 0, err
	}
	return s.writeN, s.writeErr
}

func (s *socket) writeOnce(fd uintptr) bool {
	for {
		n, e := polling.Send(fd, s.vectors[:s.count])
		switch e {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			s.writeN, s.writeErr = 0, errAgain
			return !s.waitWritable
		case 0:
			s.writeN, s.writeErr = n, nil
			if s.eager.Load() {
				acknowledge(fd)
			}
		default:
			s.writeN, s.writeErr = 0, e
		}
		return true
	}
}

func (s *socket) onWait(f func())            { s.wait = f }
func (s *socket) interrupt()                 { _ = s.conn.SetReadDeadline(time.Unix(1, 0)) }
func (s *socket) limitWrite(d time.Duration) { _ = s.conn.SetWriteDeadline(time.Now().Add(d)) }
func (s *socket) close()                     { _ = s.conn.Close() }
