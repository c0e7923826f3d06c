package cs

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"pstorage/cs/wire"
	"pstorage/internal/smallfile"
)

const (
	// defaultAddress is used when no address is given.
	defaultAddress = "127.0.0.1:0"
	// portName is the file in the server's directory with the port that it chose last.
	portName = "port"
	// minSavedPort keeps a truncated file from naming the port of a system service.
	minSavedPort = 1024
)

// listenAt opens a listener at HOST:PORT or unix:/path.
func (s *Server) listenAt(addr string) (net.Listener, error) {
	addr = cmp.Or(addr, defaultAddress)
	network, address := wire.Network(addr)
	if network == "unix" {
		return listenUnix(address)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if err := s.checkReach(addr, host); err != nil {
		return nil, err
	}
	var l net.Listener
	if port == "0" {
		l, err = s.listenAtSavedPort(host)
	} else {
		l, err = net.Listen(network, address)
	}
	if err != nil {
		return nil, err
	}
	return s.guard.Listen(l), nil
}

// listenAtSavedPort listens at the port of the last start, which clients and peers still dial. If
// that is unknown or taken, it chooses and saves a free one.
func (s *Server) listenAtSavedPort(host string) (net.Listener, error) {
	path := filepath.Join(s.cfg.Dir, portName)
	text, _ := smallfile.ReadText(path, 64)
	if port, err := strconv.Atoi(strings.TrimSpace(text)); err == nil && port >= minSavedPort {
		if l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port))); err == nil {
			return l, nil
		}
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	if err := smallfile.Replace(path, fmt.Appendln(nil, l.Addr().(*net.TCPAddr).Port), 0o644); err != nil {
		s.log.Warn("cannot save the port; it will change at the next start", "error", err)
	}
	return l, nil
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
