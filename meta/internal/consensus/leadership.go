package consensus

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
)

const (
	// barrierTimeout is how long a new leader waits until its state machine has applied every
	// committed entry.
	barrierTimeout = time.Minute
	// beginRetry is the pause after a new leader has failed to begin.
	beginRetry = 100 * time.Millisecond
	// beginTimeout is how long a new leader may keep failing to begin before it resigns.
	beginTimeout = 3 * time.Second
	// beginStallTimeout is how long its log may make no progress while it waits to begin. It covers
	// Raft's longest pause between two attempts to reach a follower.
	beginStallTimeout = 12 * time.Second
)

// Leads reports whether Raft takes this node for the leader.
func (n *Node) Leads() bool { return n.raft.State() == raft.Leader }

// Leader returns the leader's address and ID, which are empty if none is known.
func (n *Node) Leader() (address string, id raft.ServerID) {
	at, id := n.raft.LeaderWithID()
	return string(at), id
}

// Resign ends this node's leadership by stopping its heartbeats. It takes an election timeout, but
// unlike a transfer it needs no message to reach another voter.
func (n *Node) Resign() {
	n.Transport.resigned.Store(new(time.Now()))
	n.Transport.Withhold()
}

// Service is what a server runs while its node leads.
type Service interface {
	// Begin starts the service. The state machine has applied every entry of earlier terms.
	Begin(ctx context.Context, t *Term) error
	// End stops the service, if it runs.
	End()
	// Leading reports whether it runs.
	Leading() bool
}

// Follow begins and ends a service as the node gains and loses leadership, until the context ends
// or failed is closed. A leader that cannot begin it resigns. The node must have a Prover.
func (n *Node) Follow(ctx context.Context, failed <-chan struct{}, s Service) {
	n.follow(ctx, failed, s, n.Transport.floor.log)
}

func (n *Node) follow(ctx context.Context, failed <-chan struct{}, s Service, log *slog.Logger) {
	defer s.End()
	floor := n.Transport.floor
	var again <-chan time.Time
	var failingSince time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-failed:
			return
		case leads := <-n.raft.LeaderCh():
			s.End()
			again, failingSince = nil, time.Time{}
			if !leads {
				continue
			}
		case <-floor.Changed():
			if !n.recheck(s) {
				continue
			}
		case <-again:
		}
		again = nil
		if n.Leads() && floor.MayLead() != nil {
			continue // wait for the next change
		}
		err := n.begin(ctx, s, log)
		if err == nil {
			failingSince = time.Time{}
			continue
		}
		log.Warn("cannot assume leadership", "error", err)
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		if n.Leads() && (time.Since(failingSince) < beginTimeout || !n.giveUp(log, err.Error())) {
			again = time.After(beginRetry)
		}
	}
}

// giveUp resigns, and reports whether it did. The only voter has no successor, and keeps trying.
func (n *Node) giveUp(log *slog.Logger, reason string) bool {
	if n.Voters() < 2 {
		return false
	}
	log.Warn("stepping down so that another server can lead", "reason", reason)
	n.Resign()
	return true
}

// recheck ends the service if the log misses entries that others have seen committed. It returns
// true if the service may run now and has not begun to.
func (n *Node) recheck(s Service) bool {
	floor := n.Transport.floor
	if err := floor.MayLead(); err != nil {
		if s.Leading() {
			floor.log.Error("leadership lost", "error", err)
		}
		s.End()
		return false
	}
	return !s.Leading() && n.Leads()
}

func (n *Node) begin(ctx context.Context, s Service, log *slog.Logger) error {
	t, done := newTerm(n, n.CurrentTerm()), make(chan struct{})
	defer close(done)
	go t.resignIfStalled(done, log)
	if err := n.raft.Barrier(barrierTimeout).Error(); err != nil {
		return err
	}
	return s.Begin(ctx, t)
}

// resignIfStalled ends a term whose first entries make no progress before done is closed.
// Heartbeats keep a leader in office even if no larger message passes.
func (t *Term) resignIfStalled(done <-chan struct{}, log *slog.Logger) {
	n := t.node
	for last, since := n.progress(), time.Now(); retry.Wait(done, time.Second) && !t.Ended(); {
		if now := n.progress(); now != last || n.Transport.retention.isSending() {
			last, since = now, time.Now()
		} else if time.Since(since) >= beginStallTimeout && n.giveUp(log, "the log makes no progress") {
			return
		}
	}
}

// progress returns a number that changes while entries are applied here or reach other voters.
func (n *Node) progress() (sum uint64) {
	_ = n.Machine.View(func(v *fsm.View) error { sum = v.Applied(); return nil }) // a broken machine makes none
	for _, s := range n.Servers() {
		if s.Suffrage == raft.Voter {
			sum += n.Transport.contacts.lastAnswer(s.ID).lastIndex
		}
	}
	return sum
}
