package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
)

const (
	// maxEntry is the maximum size of an entry, in bytes.
	maxEntry = 16 << 20
	// applyTimeout is how long Raft may take to accept an entry.
	applyTimeout = 5 * time.Second
	// proofInterval is how often a proof that has to wait checks that this server still leads.
	proofInterval = 50 * time.Millisecond
)

// Term is a node's leadership during one Raft term.
type Term struct {
	node    *Node
	number  uint64
	verify  verifier
	barrier verifier
}

func newTerm(n *Node, number uint64) *Term {
	return &Term{node: n, number: number, verify: verifier{asking: &n.asking}, barrier: verifier{asking: &n.asking}}
}

// Number returns the number of the term.
func (t *Term) Number() uint64 { return t.number }

// Commit commits a command in this term, and returns the state machine's response, which can be an
// error. If err is set instead, the command was not applied here.
func (t *Term) Commit(ctx context.Context, c *fsmpb.Command) (response any, err error) {
	if err := t.node.Machine.CheckLevel(c); err != nil {
		return nil, err
	}
	c.Term = t.number
	data, err := proto.Marshal(c)
	if err != nil {
		return nil, err
	}
	if len(data) > maxEntry {
		return nil, fmt.Errorf("an entry of %d bytes exceeds the maximum of %d: %w", len(data), maxEntry, fsm.ErrInvalid)
	}
	if err := t.node.appends.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer t.node.appends.Release(1)
	future := t.node.raft.Apply(data, applyTimeout)
	if err := future.Error(); err != nil {
		return nil, fmt.Errorf("%w: %w", leader.ErrDeposed, err)
	}
	return future.Response(), nil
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
		t.node.raft.VerifyLeader()
		return nil
	})
}

// deposed returns an error if Raft knows that this term is over, or this server has failed.
func (t *Term) deposed() error {
	if t.node.raft.State() != raft.Leader || t.node.Transport.isShut() {
		return fmt.Errorf("%w: %w", leader.ErrDeposed, raft.ErrNotLeader)
	}
	if now := t.node.raft.CurrentTerm(); now != t.number {
		return fmt.Errorf("%w: term %d, now %d", leader.ErrDeposed, t.number, now)
	}
	return nil
}

// LastProof returns a time after which no earlier leader has begun a Verify that succeeded.
func (t *Term) LastProof() time.Time {
	if t.node.Transport.floor == nil {
		return time.Now()
	}
	return t.node.Transport.contacts.lastProof(t.number)
}

// Barrier returns nil when the state machine has applied, in this term, every entry proposed before
// the call. Callers that come at the same time share an answer.
func (t *Term) Barrier(ctx context.Context) error {
	return t.barrier.do(ctx, func() error {
		if err := t.node.appends.Acquire(context.Background(), 1); err != nil {
			return err
		}
		defer t.node.appends.Release(1)
		if err := t.node.raft.Barrier(applyTimeout).Error(); err != nil {
			return fmt.Errorf("%w: %w", leader.ErrDeposed, err)
		}
		if now := t.node.raft.CurrentTerm(); now != t.number {
			return fmt.Errorf("%w: term %d, now %d", leader.ErrDeposed, t.number, now)
		}
		return nil
	})
}

// Ended reports whether this server has stopped leading in this term.
func (t *Term) Ended() bool {
	return t.node.raft.State() != raft.Leader || t.node.raft.CurrentTerm() != t.number
}
