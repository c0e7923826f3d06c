package attach

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAReceiverIsRecognizedByTheByteThatItReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kernel, server, err := SocketPair()
		if err != nil {
			t.Fatal(err)
		}
		defer kernel.Close()
		defer server.Close()
		if _, err := server.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		sockets := []int{int(server.Fd()), int(kernel.Fd())}
		if awaitReceivers(sockets) {
			t.Error("a socket that is not read has a receiver")
		}
		time.AfterFunc(receiverTimeout/2, func() { _, _ = kernel.Read(make([]byte, 1)) })
		if !awaitReceivers(sockets) {
			t.Error("a late receiver is not recognized")
		}
	})
}

func TestADeviceWithoutReceiversGetsItsConnectionsOneAtATime(t *testing.T) {
	for _, slow := range []int{1, 2} {
		b := newBench(t)
		b.kernel.slow = slow
		m := b.start(4)
		b.until("four connections", func() bool { return b.kernel.alive(0) == 4 })
		if all, err := b.List(); err != nil || len(all) != 1 || m.Connections != 4 {
			t.Errorf("%+v, %v", all, err)
		}
	}
}
