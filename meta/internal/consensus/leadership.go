package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// barrierTimeout is how long a new leader waits until its state machine has applied every
	// committed entry.
	barrierTimeout = time.Minute
	// beginRetry is the pause after a new leader has failed to begin.
	beginRetry = 100 * time.Millisecond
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
// or failed is closed. The node must have a Prover.
func (n *Node) Follow(ctx context.Context, failed <-chan struct{}, s Service) {
	defer s.End()
	floor := n.Transport.floor
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-failed:
			return
		case leads := <-n.raft.LeaderCh():
			s.End()
			retry = nil
			if !leads {
				continue
			}
		case <-floor.Changed():
			if !n.recheck(s) {
				continue
			}
		case <-retry:
		}
		retry = nil
		if n.Leads() && floor.MayLead() != nil {
			continue // wait for the next change
		}
		if err := n.begin(ctx, s); err != nil {
			floor.log.Warn("cannot assume leadership", "error", err)
			if n.Leads() {
				retry = time.After(beginRetry)
			}
		}
	}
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

func (n *Node) begin(ctx context.Context, s Service) error {
	t := newTerm(n, n.CurrentTerm())
	if err := n.raft.Barrier(barrierTimeout).Error(); err != nil {
		return err
	}
	return s.Begin(ctx, t)
}
