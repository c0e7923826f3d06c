package consensus

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
)

// preVotePause is between two requests for a pre-vote.
const preVotePause = 50 * time.Millisecond

// errShut: this server sends nothing to the others any more.
var errShut = errors.New("this metadata server has failed and stopped sending")

// Transport is Raft's transport, with a way to shut it: then it sends nothing any more. A
// leader whose disk hangs goes on sending heartbeats, since the goroutines that send them need no
// disk. Once its transport is shut, the others elect a new leader, whatever its own goroutines wait
// for.
//
// To shut the transport also ends the requests under way. Raft waits for each of them when it shuts
// down. A request to a silent server lasts as long as the transport's timeout.
type Transport struct {
	raft.Transport
	shutting sync.Once
	closed   chan struct{}

	// Requests of others (requests.go).
	floor        *VoteFloor // nil: the server may always vote and lead
	intercepting sync.Once
	consumed     chan raft.RPC
	ending       sync.Once
	ended        chan struct{}
	led          atomic.Pointer[Mark]      // the last leader's term, and how much it had committed
	withheld     atomic.Bool               // this server must not lead: it sends no heartbeats, entries or snapshots
	resigned     atomic.Pointer[time.Time] // of the last call of Resign

	snapshot atomic.Pointer[Mark] // the end of the last snapshot that was stored (superseded.go)

	contacts  contacts
	retention retention
	resyncs   atomic.Pointer[func(raft.ServerID)] // is notified of each server that has received a snapshot

	// Heartbeats of the current leader (heartbeats.go).
	raft          atomic.Pointer[raft.Raft] // nil until it has started
	heartbeats    chan raft.RPC             // holds one that was answered, for the main loop
	lastHeartbeat atomic.Pointer[time.Time]
}

func newRaftTransport(t raft.Transport, floor *VoteFloor) *Transport {
	return &Transport{Transport: t, floor: floor, closed: make(chan struct{}), ended: make(chan struct{}),
		consumed: make(chan raft.RPC), heartbeats: make(chan raft.RPC, 1)}
}

// Shut stops all sending and ends the requests in progress.
func (g *Transport) Shut() { g.shutting.Do(func() { close(g.closed) }) }

func (g *Transport) isShut() bool {
	select {
	case <-g.closed:
		return true
	default:
		return false
	}
}

// OnResync sets the function that is notified of each server that has received a snapshot.
func (g *Transport) OnResync(tell func(raft.ServerID)) { g.resyncs.Store(&tell) }

// LeaderCommit returns the last leader's term and commit index, or nil if no leader has called.
func (g *Transport) LeaderCommit() *Mark { return g.led.Load() }

// pass returns the answer to one request, or errShut as soon as the transport is shut.
func pass[T any](g *Transport, out *T, ask func(out *T) error) error {
	if g.isShut() {
		return errShut
	}
	own, asked := new(T), make(chan error, 1) // a copy, since the request may end after its caller has gone on
	go func() { asked <- ask(own) }()
	select {
	case err := <-asked:
		*out = *own
		return err
	case <-g.closed:
		return errShut
	}
}

// AppendEntries is the transport's. A leader that is refused by a server in a later term steps
// down, but Raft leaves it in its own term. If that server is far ahead (RaiseTerm) and does not
// stand for election, it would depose one leader after the other. So the leader takes its term.
func (g *Transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	if g.withheld.Load() {
		return errWithheld
	}
	in.Entries = withinBatchLimit(in.Entries) // Raft continues after the last entry of its request
	sent := answer{term: in.Term, number: g.contacts.send(in.Term)}
	err := pass(g, out, func(out *raft.AppendEntriesResponse) error { return g.Transport.AppendEntries(id, at, in, out) })
	if err == nil && out.Success && out.Term <= sent.term {
		sent.lastIndex = out.LastLog
		g.contacts.accept(id, sent)
	}
	if err == nil && out.Term > in.Term && g.floor != nil {
		go g.RaiseTerm(raft.ServerID(in.ID), out.Term) // Raft may be waiting for this goroutine
	}
	return err
}

// withinBatchLimit returns the first entries that fit into one request. Raft limits only their
// number, and repeats a whole request if it is interrupted.
func withinBatchLimit(entries []*raft.Log) []*raft.Log {
	size := 0
	for i, e := range entries {
		if size += len(e.Data); size > maxAppendBytes && i > 0 {
			return entries[:i]
		}
	}
	return entries
}

// AppendEntriesPipeline declines, so that Raft sends one request at a time. Its pipeline can block
// forever after a refused request, and would pause after each batch that was shortened.
func (g *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// InstallSnapshot is the transport's.
func (g *Transport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, in *raft.InstallSnapshotRequest,
	out *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := g.awaitClaim(id); err != nil {
		return err
	}
	end := g.retention.begin()
	err := pass(g, out, func(out *raft.InstallSnapshotResponse) error {
		return g.Transport.InstallSnapshot(id, at, in, out, data)
	})
	end(err == nil && out.Success)
	if tell := g.resyncs.Load(); err == nil && out.Success && tell != nil {
		(*tell)(id)
	}
	return err
}

// RequestVote is the transport's.
func (g *Transport) RequestVote(id raft.ServerID, at raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	if err := g.mayStand(); err != nil {
		return err
	}
	err := pass(g, out, func(out *raft.RequestVoteResponse) error {
		return onLiveConnection(func() error { return g.Transport.RequestVote(id, at, in, out) })
	})
	if err == nil && out.Granted {
		g.contacts.count(in.Term, out)
	}
	return err
}

// RequestPreVote is the transport's.
func (g *Transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	t, ok := g.Transport.(raft.WithPreVote)
	if !ok {
		return errors.ErrUnsupported
	}
	return pass(g, out, func(out *raft.RequestPreVoteResponse) error {
		return g.untilFree(in, out, func() error {
			if g.mayStand() != nil {
				return nil // refused, as yet
			}
			return onLiveConnection(func() error { return t.RequestPreVote(id, at, in, out) })
		})
	})
}

// untilFree repeats a pre-vote that was refused, for as long as an election lasts. A server refuses
// as long as it has not missed its leader itself, which it does a moment later; but Raft asks it
// only once in each election. If two servers are left, only the one with the longer log can be
// elected. Without the repetition, a refusal because it was the first to ask would cost one to two
// seconds. This is safe: a pre-vote binds no server, and Raft ignores an answer that comes after
// the election.
func (g *Transport) untilFree(in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse, ask func() error) error {
	for began := time.Now(); ; {
		*out = raft.RequestPreVoteResponse{}
		err := ask()
		if err != nil || out.Granted || out.Term > in.Term || time.Since(began) >= ElectionTimeout {
			return err
		}
		if !retry.Wait(g.closed, preVotePause) {
			return errShut
		}
	}
}

// onLiveConnection repeats a request if it was sent on a connection to a process that has ended.
// The transport keeps connections for later. After a restart of a server each of them would fail
// once, and cost an election, since Raft asks a server only once in each. A server that cannot be
// dialled, or is silent, is asked once.
func onLiveConnection(ask func() error) (err error) {
	began := time.Now()
	for range raftConnections + 1 {
		var failed *net.OpError
		err = ask()
		if err == nil || errors.As(err, &failed) && failed.Op == "dial" || time.Since(began) >= raftTimeout {
			return err
		}
	}
	return err
}

// TimeoutNow is the transport's.
func (g *Transport) TimeoutNow(id raft.ServerID, at raft.ServerAddress, in *raft.TimeoutNowRequest, out *raft.TimeoutNowResponse) error {
	return pass(g, out, func(out *raft.TimeoutNowResponse) error { return g.Transport.TimeoutNow(id, at, in, out) })
}

// Close is the transport's.
func (g *Transport) Close() error {
	g.Shut()
	g.ending.Do(func() { close(g.ended) })
	if c, ok := g.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
