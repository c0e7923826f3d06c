package meta

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
)

const (
	// proofInterval is how often a proof that has to wait checks that this server still leads.
	proofInterval = 50 * time.Millisecond
	// contactsLevel: all members prove that they lead as Verify does. Earlier versions also count
	// answers to heartbeats that were sent before the proof began.
	contactsLevel = 12
)

// Verify returns nil if this server led in this term at some moment after the call: a quorum has
// accepted heartbeats that were sent after it. It does not wait for the disk of the log.
func (t *term) Verify(ctx context.Context) error {
	contacts := &t.node.transport.contacts
	mark := contacts.mark()
	check := time.NewTicker(proofInterval)
	defer check.Stop()
	for asked := false; ; asked = true {
		yes, changed := contacts.confirmed(t.node.servers(), t.node.id, t.number, mark)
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
func (t *term) sendHeartbeats() {
	t.verify.start(func() error {
		t.node.raft.VerifyLeader()
		return nil
	})
}

// deposed returns an error if Raft knows that this term is over, or this server has failed.
func (t *term) deposed() error {
	if t.node.raft.State() != raft.Leader || t.node.transport.isShut() {
		return fmt.Errorf("%w: %w", leader.ErrDeposed, raft.ErrNotLeader)
	}
	if now := t.node.raft.CurrentTerm(); now != t.number {
		return fmt.Errorf("%w: term %d, now %d", leader.ErrDeposed, t.number, now)
	}
	return nil
}

// LastProof returns a time after which no earlier leader has begun a Verify that succeeded.
func (t *term) LastProof() time.Time {
	known := false
	if err := t.View(func(v *fsm.View) error { known = v.Level() >= contactsLevel; return nil }); err != nil || !known || t.node.transport.floor == nil {
		return time.Now()
	}
	return t.node.transport.contacts.lastProof(t.number)
}
