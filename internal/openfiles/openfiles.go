// Package openfiles keeps a daemon working within its limit on open files.
//
// # DESIGN
//
// Invariant: a guarded listener takes no connection while three quarters of the limit are in use,
// so that new clients cannot starve existing ones of connections to the cluster. No goroutines, no
// locks.
package openfiles

import (
	"errors"
	"log/slog"
	"math"
	"net"
	"syscall"
	"time"
)

// Advice says how to raise the limit.
const Advice = "raise the limit to 65536 (ulimit -n, or LimitNOFILE in the systemd unit)"

// acceptPause is the pause after a connection that could not be taken. It also paces the warnings.
const acceptPause = 100 * time.Millisecond

// Limit returns how many files the process may open. The Go runtime has already raised the soft
// limit to the hard one.
func Limit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// Exhausted reports whether an error means that the process or the system is out of descriptors.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Guard returns a listener that closes new connections while file descriptors are scarce, and that
// waits rather than fails when there are none. It returns connections unwrapped.
func Guard(l net.Listener, log *slog.Logger) net.Listener { return &guarded{l, log, Limit} }

type guarded struct {
	net.Listener
	log   *slog.Logger
	limit func() int
}

// Accept implements net.Listener.
func (g *guarded) Accept() (net.Conn, error) {
	for {
		conn, err := g.Listener.Accept()
		switch {
		case Exhausted(err):
		case err == nil && descriptor(conn) >= g.limit()/4*3:
			_ = conn.Close() // nothing was sent
		default:
			return conn, err
		}
		g.log.Warn("connection refused: too many open files", "listener", g.Addr(), "limit", g.limit(), "advice", Advice)
		time.Sleep(acceptPause)
	}
}

// descriptor returns a connection's file descriptor, or 0. The kernel assigns the lowest free one,
// so at least that many files are open.
func descriptor(conn net.Conn) (number int) {
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { number = int(fd) }) // fails only once it is closed
		}
	}
	return number
}

// Usage returns how many files are open at least, and from how many on Guard refuses connections.
func Usage() (used, refusedFrom int) {
	refusedFrom = Limit() / 4 * 3
	fd, err := syscall.Open("/", syscall.O_RDONLY|syscall.O_CLOEXEC, 0) // gets the lowest free number
	if Exhausted(err) {
		return refusedFrom, refusedFrom
	} else if err != nil {
		return 0, refusedFrom
	}
	_ = syscall.Close(fd)
	return fd, refusedFrom
}
