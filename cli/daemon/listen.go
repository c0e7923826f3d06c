package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/meta/lockfile"
)

// Listen opens HOST:PORT or unix:PATH. Addresses other than loopback need insecure.
func Listen(address string, insecure bool) (net.Listener, error) {
	if path, isUnix := strings.CutPrefix(address, "unix:"); isUnix {
		return listenUnix(path)
	}
	if err := cmdutil.CheckAddress(address, insecure); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", address)
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, fmt.Errorf("%s is taken by another program; choose another address, or port 0 for a free one: %w", address, err)
	}
	return listener, err
}

// listenUnix listens on a unix socket. It replaces a socket that no process answers on any more,
// but no other file.
func listenUnix(path string) (net.Listener, error) {
	listener, err := net.Listen("unix", path)
	if !errors.Is(err, unix.EADDRINUSE) {
		return listener, err
	}
	if info, statErr := os.Lstat(path); statErr != nil || info.Mode().Type() != os.ModeSocket {
		return nil, fmt.Errorf("%s is there and is not a socket: %w", path, err)
	}
	if conn, dialErr := net.Dial("unix", path); dialErr == nil {
		conn.Close()
		return nil, fmt.Errorf("%s: %w", path, lockfile.ErrHeld)
	}
	if err := os.Remove(path); err != nil {
		return nil, err
	}
	return net.Listen("unix", path)
}
