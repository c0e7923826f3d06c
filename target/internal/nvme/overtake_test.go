package nvme

import (
	"bytes"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	host "pstorage/itest/harness/nvme"
	"pstorage/meta/rules"
)

// abandonedWrites has a script for each rule. It reports whether an abandoned write has landed
// late.
var abandonedWrites = map[rules.Set]func(*testing.T, rules.Set) bool{
	rules.NVMeOrder: overtakenAtTheVolume, rules.NVMeClosed: readAfterTheClose, rules.NVMeExpire: readAfterTheTimeout,
}

func TestNoAbandonedWriteLandsLate(t *testing.T) {
	for rule, script := range abandonedWrites {
		if script(t, 0) {
			t.Errorf("%v: the write has landed", rule)
		}
	}
}

func overtakenAtTheVolume(t *testing.T, leftOut rules.Set) (landed bool) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.LeftOut = leftOut
		l.start()
		first, second := l.connect(hostA), l.connect(hostA)
		l.hold()
		must(t, first.IO.Send(host.Write(1, 0, filled(1, 1024))))
		synctest.Wait()
		first.Close()
		newer, elsewhere, read := host.Write(1, 1, filled(2, 512)), host.Write(1, 2, filled(3, 512)), host.Read(1, 0, 1536)
		must(t, second.IO.Send(newer, elsewhere))
		synctest.Wait()
		if _, changes := l.counts(); changes < 2 {
			t.Error("the unrelated write waits too")
		}
		l.release()
		must(t, second.IO.Wait(newer))
		must(t, second.IO.Do(read))
		landed = !bytes.Equal(read.In, slices.Concat(filled(1, 512), filled(2, 512), filled(3, 512)))
	})
	return landed
}

// readAfterTheClose needs a real socket, because only the kernel knows of the close.
func readAfterTheClose(t *testing.T, leftOut rules.Set) bool {
	l, entered, proceed := newLab(t), make(chan struct{}, 2), make(chan struct{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l.info.Portals, l.dial = nil, func() (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) }
	l.onSubmit = func() { entered <- struct{}{}; <-proceed }
	l.config.LeftOut = leftOut
	l.serve(listener)
	c := l.connect(hostA)
	must(t, c.IO.Send(host.Write(1, 0, filled(1, 512))))
	<-entered // the reader is stuck, so the next write stays in the socket
	must(t, c.IO.Send(host.Write(1, 8, filled(2, 512))))
	must(t, c.IO.Conn.(*net.TCPConn).CloseWrite())
	l.server.with(testName, func(sub *subsystem) {
		for socket := sub.controllers[c.ID].queues[1].outbox.socket; !socket.IsClosed(); {
			time.Sleep(time.Millisecond)
		}
	})
	close(proceed)
	for c.IO.Receive() == nil {
	}
	_, changes := l.counts()
	return changes > 1
}

func readAfterTheTimeout(t *testing.T, leftOut rules.Set) (landed bool) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.LeftOut = leftOut
		l.start()
		c, err := l.try(host.Options{Host: hostA, KeepAlive: 5 * time.Second})
		must(t, err)
		l.server.with(testName, func(sub *subsystem) { sub.controllers[c.ID].keepAlive.timer.Stop() }) // after a hang, the reader may run first
		time.Sleep(5 * time.Second)
		_ = c.IO.Do(host.Write(1, 0, filled(1, 512))) // it ends the connection
		_, changes := l.counts()
		landed = changes > 0
	})
	return landed
}
