package wire

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"pstorage/cs/store"
	"pstorage/cs/wire/wiretest"
)

// asking is a server that asks whether it is current, with clients in its process.
type asking struct {
	t      *testing.T
	server *Server
	asked  atomic.Uint64
}

func (a *asking) dial(client byte) *InProcessConn {
	n, err := a.server.ConnectInProcess(context.Background(), Hello{Client: [16]byte{client}})
	if err != nil {
		a.t.Fatal(err)
	}
	return n
}

func (a *asking) wants(n *InProcessConn, want Status, call *Call) {
	a.t.Helper()
	call.Done = make(collector, 1)
	n.Send([]*Call{call})
	<-call.Done.(collector)
	if call.Err != nil || call.Status != want {
		a.t.Errorf("%v with flags %d: %v, %v, want %v", call.Op, call.Flags, call.Err, call.Status, want)
	}
}

func frozenPing() *Call { return &Call{Op: OpPing, Flags: FlagFrozen} }

// A server cannot notice that its machine was set back. So a client that begins to use it waits
// until the metadata servers have confirmed that the server is current.
func TestWhoBeginsIsServedOnceTheServerIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := wiretest.New()
		if err := e.Prepare([]store.Preparation{{ID: testChunk, Blocks: testBlocks, Layers: []uint32{1, 2},
			Epoch: 3, Version: 5, State: store.InSync}})[0]; err != nil {
			t.Fatal(err)
		}
		a := &asking{t: t}
		a.server = NewServer(ServerConfig{Engine: e, Server: 1025, Ask: func() uint64 { return a.asked.Add(1) }})
		defer a.server.Close()
		a.server.Confirm(1)
		old := a.dial(1)
		a.wants(old, OK, newCall(OpRead, 0, 4096))

		late := a.dial(2) // the metadata servers do not answer
		a.wants(late, NotAdmitted, newCall(OpRead, 0, 4096))
		a.wants(late, NotAdmitted, writeCall(0, make([]byte, 4096)))
		a.wants(late, OK, newCall(OpPing, 0, 0))
		a.wants(old, OK, newCall(OpRead, 0, 4096))
		a.wants(old, NotAdmitted, newCall(OpFence, 0, 0))
		a.wants(old, NotAdmitted, frozenPing())

		a.server.Confirm(a.asked.Load())
		a.wants(late, OK, newCall(OpRead, 0, 4096))
		go func() {
			synctest.Wait() // the fence waits for the answer
			a.server.Confirm(a.asked.Load())
		}()
		a.wants(old, OK, newCall(OpFence, 0, 0))

		a.server.Admit(false)
		a.wants(old, NotAdmitted, newCall(OpRead, 0, 4096))
		a.server.Admit(true) // by metadata servers that answer no questions
		a.wants(a.dial(3), OK, frozenPing())
		a.wants(old, OK, newCall(OpFence, 0, 0))
	})
}
