package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
)

const (
	// ApplyTimeout is how long Raft may take to accept an entry.
	ApplyTimeout = 5 * time.Second
	// proofInterval is how often a proof that has to wait checks that this server still leads.
	proofInterval = 50 * time.Millisecond
	// contactsLevel: all members prove that they lead as Verify does. Earlier versions also count
	// answers to heartbeats that were sent before the proof began.
	contactsLevel = 12
)

// Term is a node's leadership during one Raft term.
type Term struct {
	node    *Node
	number  uint64
	verify  verifier
	barrier verifier
}

// NewTerm returns the leadership of n in the given term. The caller must wait for asking before it
// closes n, because Raft leaves some requests unanswered when it shuts down.
func NewTerm(n *Node, number uint64, asking *sync.WaitGroup) *Term {
	return &Term{node: n, number: number, verify: verifier{asking: asking}, barrier: verifier{asking: asking}}
}

// Verify returns nil if this server led in this term at some moment after the call: a quorum has
// accepted heartbeats that were sent after it. It does not wait for the disk of the log.
func (t *Term) Verify(ctx context.Context) error {
	contacts := &t.node.Transport.contacts
	mark := contacts.mark()
	check := time.NewTicker(proofInterval)
	defer check.Stop()
	for asked := false; ; asked = true {
		yes, changed := contacts.confirmed(t.node.Servers(), t.node.ID, t.number, mark)
		if err := t.deposed(); err != nil || yes {
			return err
		}
		if !asked {
			t.sendHeartbeats()
		}
		select {
		case <-changed:
		case <-check.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendHeartbeats has Raft send heartbeats at once. While its main loop waits for the disk, the
// regular ones have to do, five to ten a second. Raft's answer is not needed, and never comes if
// it shuts down first.
func (t *Term) sendHeartbeats() {
	t.verify.start(func() error {
		t.node.Raft.VerifyLeader()
		return nil
	})
}

// deposed returns an error if Raft knows that this term is over, or this server has failed.
func (t *Term) deposed() error {
	if t.node.Raft.State() != raft.Leader || t.node.Transport.isShut() {
		return fmt.Errorf("%w: %w", leader.ErrDeposed, raft.ErrNotLeader)
	}
	if now := t.node.Raft.CurrentTerm(); now != t.number {
		return fmt.Errorf("%w: term %d, now %d", leader.ErrDeposed, t.number, now)
	}
	return nil
}

// LastProof returns a time after which no earlier leader has begun a Verify that succeeded.
func (t *Term) LastProof() time.Time {
	known := false
	err := t.node.Machine.View(func(v *fsm.View) error { known = v.Level() >= contactsLevel; return nil })
	if err != nil || !known || t.node.Transport.floor == nil {
		return time.Now()
	}
	return t.node.Transport.contacts.lastProof(t.number)
}

// Barrier returns nil when the state machine has applied, in this term, every entry proposed before
// the call. Callers that come at the same time share an answer.
func (t *Term) Barrier(ctx context.Context) error {
	return t.barrier.do(ctx, func() error {
		if err := t.node.Raft.Barrier(ApplyTimeout).Error(); err != nil {
			return fmt.Errorf("%w: %w", leader.ErrDeposed, err)
		}
		if now := t.node.Raft.CurrentTerm(); now != t.number {
			return fmt.Errorf("%w: term %d, now %d", leader.ErrDeposed, t.number, now)
		}
		return nil
	})
}

// Ended reports whether this server has stopped leading in this term.
func (t *Term) Ended() bool {
	return t.node.Raft.State() != raft.Leader || t.node.Raft.CurrentTerm() != t.number
}
