package attach

import (
	"errors"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
	"pstorage/target/nbd"
)

// serveLoopback replaces the server by one that has a loopback address, and no socket.
func (b *bench) serveLoopback(address string) string {
	b.kill()
	l, err := net.Listen("tcp", address)
	if err != nil {
		b.t.Fatal(err)
	}
	b.server = nbd.New(nbd.Config{Catalog: oneVolume{b.device, b.refuse, b.id, b.contents}})
	go b.server.Serve(l)
	return l.Addr().String()
}

func TestADeviceMovesBetweenTheSocketAndLoopbackAndIsFencedByEither(t *testing.T) {
	effort.Slow(t)
	b := newBench(t)
	address := b.serveLoopback("127.0.0.1:0")
	b.fallback = []string{address}
	m := b.start(1)
	connected := func() bool { return b.kernel.alive(0) == 1 }
	b.kill()
	b.serve()
	b.until("a connection to the socket", connected)
	b.serveLoopback(address)
	b.until("a connection to the loopback address", connected)
	b.refuse = block.ErrDetached
	b.serveLoopback(address)
	if err := <-m.done; !errors.Is(err, ErrFenced) {
		t.Errorf("Map returned %v", err)
	}
	m.done <- nil
}

func TestTheSizeIsAskedOfTheFirstServerThatAnswers(t *testing.T) {
	b := newBench(t)
	k := &supervisor{want: Mapping{Servers: []string{"unix:" + b.path, b.serveLoopback("127.0.0.1:0")}}}
	if size, err := k.currentSize(t.Context(), nbd.Export{Name: "v"}); size != b.device.Size() || err != nil {
		t.Errorf("size %d: %v", size, err)
	}
}

func TestAnUnusedSocketCountsBesideAnotherHost(t *testing.T) {
	socket := dialFailure{"unix:/run/nbd.sock", &net.OpError{Err: os.NewSyscallError("connect", unix.ENOENT)}}
	for server, fenced := range map[string]bool{"127.0.0.1:10809": true, "[::1]:10809": true, "192.0.2.1:10809": false} {
		if err := joinFailures([]dialFailure{socket, {server, nbd.ErrDetached}}); AllServers(err, nbd.ErrDetached) != fenced {
			t.Errorf("%s: %v", server, err)
		}
	}
}
