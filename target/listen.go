package target

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// probeTimeout limits the attempt to find out whether a process still listens on a unix socket.
const probeTimeout = time.Second

// listen opens a listener at HOST:PORT or unix:/path. With early, the host may get the address
// later.
func listen(ctx context.Context, addr string, insecure, early bool) (net.Listener, error) {
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		return listenUnix(ctx, path)
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if !insecure && !loopback(host) {
		return nil, fmt.Errorf("%s: %w", addr, ErrInsecure)
	}
	var config net.ListenConfig
	switch {
	case loopback(host):
		config.Control = withinHost
	case early:
		config.Control = beforeAddress
	}
	return config.Listen(ctx, "tcp", addr)
}

// withinHost makes connections from the same host use the congestion control reno, which every
// process may choose. There is no congestion to control, but BBR, the default of some systems,
// would pace the data with a timer. Connections work without it too, so it ignores errors.
func withinHost(_, _ string, raw syscall.RawConn) error {
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") })
	return nil
}

// beforeAddress lets a socket be bound to an address that the host does not have yet.
func beforeAddress(_, _ string, raw syscall.RawConn) error {
	var err error
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
	return errors.Join(controlErr, err)
}

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// listenUnix listens on a socket that only this user can open, since the protocols have no notion
// of users.
func listenUnix(ctx context.Context, path string) (net.Listener, error) {
	if err := removeStale(ctx, path); err != nil {
		return nil, err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// removeStale removes a socket that a killed process has left.
func removeStale(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil || info.Mode().Type() != os.ModeSocket {
		return err // Listen fails if it is not a socket
	}
	dialer := net.Dialer{Timeout: probeTimeout}
	c, err := dialer.DialContext(ctx, "unix", path)
	switch {
	case err == nil:
		_ = c.Close()
	case errors.Is(err, unix.ECONNREFUSED):
		return os.Remove(path)
	case !errors.Is(err, unix.EAGAIN): // another process listens, and too many connections wait to be accepted
		return err
	}
	return fmt.Errorf("%s: %w", path, ErrAddressInUse)
}

// present reports whether the host has the address of HOST:PORT, so that a socket can be bound to
// it. If that is unclear it returns true.
func present(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return true
	}
	c, err := new(net.ListenConfig).ListenPacket(context.Background(), "udp", net.JoinHostPort(host, "0"))
	if err == nil {
		_ = c.Close()
	}
	return !errors.Is(err, unix.EADDRNOTAVAIL)
}

// addressOf returns the address at which clients reach the listener.
func addressOf(l net.Listener) string {
	if l.Addr().Network() == "unix" {
		return "unix:" + l.Addr().String()
	}
	return l.Addr().String()
}
