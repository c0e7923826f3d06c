package consensus

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
	"pstorage/meta/raft/raftstore"
)

// Consumer returns the requests of other servers, except those that this server must refuse.
func (g *Transport) Consumer() <-chan raft.RPC {
	g.intercepting.Do(func() { go g.intercept(g.Transport.Consumer(), g.consumed) })
	return g.consumed
}

// intercept passes the transport's requests to Raft. It refuses votes that the floor does not
// allow, and notes how much leaders have committed.
func (g *Transport) intercept(in <-chan raft.RPC, out chan<- raft.RPC) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-in:
			if g.floor != nil && g.refuse(rpc) {
				continue
			}
			rpc = g.observe(rpc)
			if m, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				g.adjust(m)
			}
		case rpc = <-g.heartbeats:
		case <-g.ended:
			return
		}
		select {
		case out <- rpc:
		case <-g.ended:
			return
		}
	}
}

// refuse answers a request that Raft must not get, and reports whether it did.
func (g *Transport) refuse(rpc raft.RPC) bool {
	switch m := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		if ok, latest := g.floor.vote(Mark{m.LastLogTerm, m.LastLogIndex}, m.Term); !ok {
			if latest == m.Term {
				// A candidate adopts only a term above the one it proposes. Given the same one, it
				// would propose it forever, and if it alone has the longest log, no leader would be
				// elected.
				latest++
			}
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: m.RPCHeader, Term: latest}, nil)
			return true
		}
	case *raft.RequestVoteRequest:
		if ok, latest := g.floor.vote(Mark{m.LastLogTerm, m.LastLogIndex}, m.Term); !ok {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: m.RPCHeader, Term: latest}, nil)
			return true
		}
	case *raft.TimeoutNowRequest:
		if err := g.mayLead(); err != nil {
			rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: m.RPCHeader}, err)
			return true
		}
	case *raft.InstallSnapshotRequest:
		if known := g.floor.committed(); m.LastLogIndex < known {
			_, _ = io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: m.RPCHeader},
				fmt.Errorf("the snapshot ends at entry %d, but entry %d was committed: %w", m.LastLogIndex, known, raftstore.ErrCommitted))
			return true
		}
	case *raft.AppendEntriesRequest:
		g.led.Store(&Mark{m.Term, m.LeaderCommitIndex})
	}
	return false
}

// errWithheld: this server leads, but has resigned or misses entries that others have seen
// committed.
var errWithheld = errors.New("this metadata server has stepped down")

// resignPause is how long a server that has resigned does not stand for election. Its log is often
// the longest, so it could win again.
const resignPause = 5 * time.Second

const (
	// claimPause is how often a leader checks whether a member has reported what it has seen
	// committed; claimWaitTimeout, how long that may take. Members that are up report once a
	// second.
	claimPause       = 20 * time.Millisecond
	claimWaitTimeout = 5 * time.Second
)

// errNoClaim: a member has not reported what it has seen committed.
var errNoClaim = errors.New("the metadata server must report its commit position before it can receive a snapshot")

// awaitClaim waits until a member that needs a snapshot has reported what it has seen committed.
// The snapshot will replace all that the member has. If the member has seen more than this server
// has, this server should not have been elected, and learns that from the report.
func (g *Transport) awaitClaim(id raft.ServerID) error {
	for began := time.Now(); !g.floor.hasSpoken(id, began); {
		if time.Since(began) >= claimWaitTimeout {
			return errNoClaim
		}
		if !retry.Wait(g.closed, claimPause) {
			return errShut
		}
	}
	if g.withheld.Load() {
		return errWithheld
	}
	return nil
}

// mayLead returns nil if this server may be elected now.
func (g *Transport) mayLead() error {
	if at := g.resigned.Load(); at != nil && time.Since(*at) < resignPause {
		return errWithheld
	}
	return g.floor.MayLead()
}

// mayStand returns nil if this server may send requests for votes.
func (g *Transport) mayStand() error {
	err := g.mayLead()
	if err == nil {
		g.withheld.Store(false)
	}
	return err
}

// Withhold ends the leadership of a server that must not lead: it sends the others no heartbeats,
// entries or snapshots until it stands for election again.
func (g *Transport) Withhold() { g.withheld.Store(true) }

// RaiseTerm moves Raft to a term above all that silent servers can have heard of. This server may
// have voted in one of those terms, and have forgotten it. A second vote could give one term two
// leaders, and Raft could take two different entries for the same. The new term is normally the
// time in seconds, since no cluster has more than one election in a second. RaiseTerm hands Raft a
// request for a vote in that term, which Raft cannot grant.
func (g *Transport) RaiseTerm(id raft.ServerID, term uint64) {
	ask := &raft.RequestVoteRequest{RPCHeader: g.header(id), Term: term}
	select {
	case g.consumed <- raft.RPC{Command: ask, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-g.ended:
	}
}

// header returns the header of a request that this server, which has the given ID, creates itself.
func (g *Transport) header(id raft.ServerID) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: g.EncodePeer(id, g.LocalAddr())}
}
