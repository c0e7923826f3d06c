package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// SetHeartbeatHandler ignores Raft's handler. That one runs beside the main loop and can change the
// term and the state under it, so a deposed leader could append an entry in its successor's term.
// Checking both beforehand would only narrow that race.
func (g *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	g.Transport.SetHeartbeatHandler(g.receiveHeartbeat)
}

// receiveHeartbeat answers a follower's current leader at once, because the main loop may be
// waiting for the disk. That changes nothing in Raft, whose main loop gets a copy to reset its
// election timer. All other heartbeats wait for the main loop.
func (g *Transport) receiveHeartbeat(rpc raft.RPC) {
	g.observe(rpc) // before the term is read (R16voters)
	m, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	r := g.raft.Load()
	if !isAppend || r == nil || r.State() != raft.Follower || r.CurrentTerm() != m.Term {
		select {
		case g.consumed <- rpc:
		case <-g.ended:
		}
		return
	}
	g.lastHeartbeat.Store(new(time.Now()))
	select {
	case g.heartbeats <- raft.RPC{Command: m, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // one is waiting already
	}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: m.RPCHeader, Term: m.Term, LastLog: r.LastIndex(), Success: true}, nil)
}
