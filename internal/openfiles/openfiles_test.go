package openfiles

import (
	"errors"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
)

// socket is a connection with a given descriptor.
type socket struct {
	net.Conn
	fd     uintptr
	closed bool
}

func (s *socket) Close() error                          { s.closed = true; return nil }
func (s *socket) SyscallConn() (syscall.RawConn, error) { return rawSocket{fd: s.fd}, nil }

type rawSocket struct {
	syscall.RawConn
	fd uintptr
}

func (r rawSocket) Control(f func(uintptr)) error { f(r.fd); return nil }

// backlog accepts its sockets in order. A nil one stands for EMFILE.
type backlog struct {
	net.Listener
	sockets []*socket
}

func (b *backlog) Addr() net.Addr { return &net.TCPAddr{} }

func (b *backlog) Accept() (net.Conn, error) {
	if len(b.sockets) == 0 {
		return nil, net.ErrClosed
	}
	next := b.sockets[0]
	if b.sockets = b.sockets[1:]; next == nil {
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return next, nil
}

func TestAListenerKeepsAReserveAndSurvivesAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		excess, fitting := &socket{fd: 768}, &socket{fd: 767}
		l := &guarded{&backlog{sockets: []*socket{excess, nil, fitting}}, slog.New(slog.DiscardHandler), func() int { return 1024 }}
		if conn, err := l.Accept(); conn != fitting || fitting.closed || !excess.closed {
			t.Errorf("accepted %+v, %v; the excess connection is %+v", conn, err, excess)
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	})
}
