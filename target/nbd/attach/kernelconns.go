package attach

import (
	"context"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/target/nbd"
)

const (
	// userTimeout is how long a server's host may be silent, both while data for it is on the way and
	// while the connection is idle.
	userTimeout = 15 * time.Second
	keepAlive   = 5 * time.Second
)

// kernelConn is a connection that the kernel has, or will get.
type kernelConn struct {
	id     nbd.Identity
	server string
	file   *os.File // a descriptor of its socket

	ctx    context.Context // ends with close
	cancel context.CancelFunc
}

// newKernelConn takes over a connection.
func newKernelConn(ctx context.Context, c net.Conn, server string, id nbd.Identity) (*kernelConn, error) {
	defer c.Close()
	if err := enableKeepalive(c); err != nil {
		return nil, err
	}
	f, err := c.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		return nil, err
	}
	l := &kernelConn{id: id, server: server, file: f}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l, nil
}

func (l *kernelConn) fd() int { return int(l.file.Fd()) }

func (l *kernelConn) close() error {
	l.cancel()
	return l.file.Close()
}

// dead reports whether the server or the kernel has ended the connection.
func (l *kernelConn) dead() bool {
	p := []unix.PollFd{{Fd: int32(l.fd()), Events: unix.POLLRDHUP}}
	_, err := unix.Poll(p, 0)
	return err == nil && p[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR|unix.POLLNVAL) != 0
}

// enableKeepalive lets the kernel's TCP notice a host that has disappeared silently.
func enableKeepalive(c net.Conn) error {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	if err := tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: int(userTimeout / keepAlive)}); err != nil {
		return err
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = raw.Control(func(fd uintptr) {
		result = syscall.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
	return errors.Join(err, result)
}

// kernelConns are the connections of a device: those that live, as far as is known, and the
// identities of ended ones that no server has replaced yet.
type kernelConns struct {
	live []*kernelConn
	gone []nbd.Identity
}

func (s *kernelConns) add(l *kernelConn) { s.live = append(s.live, l) }

func (s *kernelConns) remove(l *kernelConn) {
	s.live = slices.DeleteFunc(s.live, func(other *kernelConn) bool { return other == l })
}

// lost reports whether a connection has ended since the last look.
func (s *kernelConns) lost() bool { return slices.ContainsFunc(s.live, (*kernelConn).dead) }

// intact reports whether there are connections, and all of them live.
func (s *kernelConns) intact() bool { return len(s.live) > 0 && !s.lost() }

// ended returns the identities of the connections that have ended and were not replaced yet.
func (s *kernelConns) ended() []nbd.Identity {
	s.live = slices.DeleteFunc(s.live, func(l *kernelConn) bool {
		dead := l.dead()
		if dead {
			s.gone = append(s.gone, l.id)
			l.close()
		}
		return dead
	})
	return s.gone
}

// replaced is called after a server has replaced the ended connections: none of their requests
// takes effect any more.
func (s *kernelConns) replaced() { s.gone = nil }

func (s *kernelConns) close() {
	for _, l := range s.live {
		l.close()
	}
}

// names returns the identities for the record.
func (s *kernelConns) names() []string {
	var all []string
	for _, l := range s.live {
		all = append(all, hex.EncodeToString(l.id[:]))
	}
	for _, id := range s.gone {
		all = append(all, hex.EncodeToString(id[:]))
	}
	return all
}

// restore takes over recorded identities. Whether these connections live is not known.
func (s *kernelConns) restore(names []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if id, err := hex.DecodeString(name); err == nil && len(id) == len(nbd.Identity{}) {
			s.gone = append(s.gone, nbd.Identity(id))
		}
	}
}
