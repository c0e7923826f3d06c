package transport

import (
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSmallSegmentsAlsoLimitTheServer(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()
	client, err := (&net.Dialer{Control: SmallSegments}).Dial("tcp", l.Addr().String())
	must(err)
	defer client.Close()
	server, err := l.Accept()
	must(err)
	defer server.Close()
	for side, conn := range map[string]net.Conn{"client": client, "server": server} {
		raw, err := conn.(*net.TCPConn).SyscallConn()
		must(err)
		var size int
		failed := raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
		if must(errors.Join(failed, err)); size > maxSegment {
			t.Errorf("the %s sends segments of %d bytes", side, size)
		}
	}
}
