package meta

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
	"pstorage/meta/snapshots/liveness"
)

// term is this server as the leader of one term (leader.Consensus).
type term struct {
	*Server
	*consensus.Term
	members *membership
	clock   requestClock
	results tenantResults
}

// View reads the state machine.
func (t *term) View(read func(*fsm.View) error) error { return t.node.Machine.View(read) }

var _ sessions.Term = (*term)(nil)

// LeftOut returns the safety rules that a test switches off.
func (t *term) LeftOut() rules.Set { return t.config.LeftOut }

// TakeOver returns the function by which recovery takes files over.
func (t *term) TakeOver() leader.TakeOver { return t.config.TakeOver }

// EndedClient returns Config.EndedClient.
func (t *term) EndedClient() *metapb.Client { return t.config.EndedClient }

// FillCopy returns the function that fills copies of snapshots.
func (t *term) FillCopy() leader.FillCopy { return t.config.FillCopy }

// Compactor returns what frees the dead blocks of deleted snapshots.
func (t *term) Compactor() liveness.Compactor { return t.config.Compactor }

// Verifying tells whether the state may miss changes that chunk servers know of.
func (t *term) Verifying() bool { return t.prover.UnderRecovery() }

// EndVerification notes that the state misses nothing any more. If a power cut brings the mark
// back, the next leader only verifies once more.
func (t *term) EndVerification() error {
	return os.Remove(filepath.Join(t.config.Dir, consensus.VerifyingFile))
}

// Committed returns how far the metadata are committed; nil if that is unknown.
func (t *term) Committed() *metapb.Position {
	p, err := t.node.History.Committed()
	if err != nil {
		t.log.Error("cannot determine the commit position", "error", err)
		return nil
	}
	return consensus.ToMessage(p)
}

// Propose commits a command in this term. If the command completes the call that ctx belongs to,
// the state remembers its result.
func (t *term) Propose(ctx context.Context, c *fsmpb.Command) (any, error) {
	call := completedBy(ctx, c)
	if call != nil {
		c.Request = &fsmpb.Request{Key: call.key[:], Time: int64(t.clock.now()), Claim: call.terms.GetKey(), Nonce: call.terms.GetNonce()}
	}
	c.Precondition, c.Moment = preconditionOf(ctx, c), t.momentOf(c)
	response, err := t.Commit(ctx, c)
	if err != nil {
		return nil, err
	}
	t.metrics.applied.Inc()
	if err, ok := response.(error); ok {
		if errors.Is(err, fsm.ErrBroken) {
			t.breakDown(err)
		}
		return nil, err
	}
	if call != nil {
		call.committed.Store(true)
		if tenant := call.chargedTenant(ctx); tenant != "" {
			t.results.charge(tenant, fsm.RememberedBytes(response))
		}
	}
	return response, nil
}

// Key returns the key that the secrets of accounts are encrypted with.
func (t *term) Key() ([]byte, error) { return t.key.get(t.keyMark()) }

// Metadata lists the cluster's metadata servers.
func (t *term) Metadata() []*metapb.Mds { return t.members.list() }
