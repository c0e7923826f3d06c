package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// heartbeatSource is a transport that hands its heartbeat handler to a test.
type heartbeatSource struct {
	raft.Transport
	deliver func(raft.RPC)
}

func (s *heartbeatSource) SetHeartbeatHandler(handle func(raft.RPC)) { s.deliver = handle }

func TestNoHeartbeatIsHandledAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, release := &heartbeatSource{}, make(chan struct{})
		g := newRaftTransport(source, nil)
		var closed atomic.Bool
		g.SetHeartbeatHandler(func(raft.RPC) {
			if <-release; closed.Load() {
				t.Error("a heartbeat is handled after Close has returned")
			}
		})
		go source.deliver(raft.RPC{})
		synctest.Wait()
		go func() { closed.Store(g.Close() == nil) }()
		synctest.Wait()
		close(release)
		if synctest.Wait(); !closed.Load() {
			t.Fatal("Close has failed or is still waiting")
		}
		source.deliver(raft.RPC{})
	})
}
