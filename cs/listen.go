package cs

import (
	"cmp"
	"errors"
	"net"
	"os"

	"pstorage/cs/wire"
)

// defaultAddress is used when no address is given.
const defaultAddress = "127.0.0.1:0"

// listenAt opens a listener at HOST:PORT or unix:/path.
func (s *Server) listenAt(addr string) (net.Listener, error) {
	addr = cmp.Or(addr, defaultAddress)
	network, address := wire.Network(addr)
	if network == "unix" {
		return listenUnix(address)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if err := s.checkReach(addr, host); err != nil {
		return nil, err
	}
	l, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	return s.guard.Listen(l), nil
}

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// listenUnix replaces the socket of an earlier process. That process has ended, since this one
// holds the lock of the folder.
func listenUnix(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// dialAddress returns the address at which clients reach the listener.
func dialAddress(l net.Listener) string {
	if l.Addr().Network() == "unix" {
		return "unix:" + l.Addr().String()
	}
	return l.Addr().String()
}
