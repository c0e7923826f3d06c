package wire

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// loopbackControl is the congestion control for connections within a host. There is no congestion
// to control, but BBR, the default of some systems, paces the data with a timer, which costs a
// sixth of the processor time of a read. Every process may choose Reno.
const loopbackControl = "reno"

// unixBuffer gives a Unix socket the 4 MiB to which TCP's send buffer grows, as the kernel doubles
// the value. With the default, sender and receiver take turns several times for each large request.
const unixBuffer = 2 << 20

// below returns the socket below a connection that knows its peer, or else the connection itself.
// It is not to be closed by itself. What goes over the socket is encrypted if there is a sealed.
func below(nc net.Conn) (net.Conn, *sealed) {
	if known, ok := nc.(interface{ Socket() net.Conn }); ok {
		if socket := known.Socket(); socket != nil {
			return socket, nil
		}
	}
	return seal(nc)
}

// tune sets options that make the connection faster. Errors are ignored, since it works without
// them.
func tune(nc net.Conn, raw syscall.RawConn) {
	_ = raw.Control(func(fd uintptr) {
		switch a := nc.LocalAddr().(type) {
		case *net.TCPAddr:
			if a.IP.IsLoopback() {
				_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, loopbackControl)
			}
		case *net.UnixAddr:
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, unixBuffer) != nil { // it needs CAP_NET_ADMIN
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, unixBuffer)
			}
		}
	})
}
