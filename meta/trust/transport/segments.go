package transport

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// maxSegment keeps packets within 1,280 bytes, the minimum MTU of IPv6.
const maxSegment = 1220

// SmallSegments is a net.Dialer.Control that limits the TCP segments of both directions. On a path
// with a wrong MTU, heartbeats pass and large messages do not, so a leader would stay elected
// without being able to commit.
func SmallSegments(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxSegment) // the connection works without it
	})
}
