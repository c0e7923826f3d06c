package leader

import (
	"context"
	"errors"

	"github.com/google/uuid"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

var errUnmerged = errors.New("the previous one has not been merged yet")

// consolidator is the leader as package consolidate uses it.
type consolidator struct{ *Leader }

// Measure implements consolidate.Leader.
func (l consolidator) Measure(ctx context.Context, as *metapb.Client, q liveness.Query) (*liveness.Map, error) {
	if l.consensus.Compactor() == nil {
		return nil, errNoCopier
	}
	as.Host = successorName
	return l.consensus.Compactor().Measure(ctx, newSuccessor(l.Leader, nil), as, q)
}

// FreezeLayer implements consolidate.Leader. Its snapshot is deleted by the entry that completes
// it, so a failure of the leader leaves nothing behind.
func (l consolidator) FreezeLayer(ctx context.Context, f *fsm.File) (release func(), err error) {
	if err := l.View(func(v *fsm.View) error {
		if v.HasSpentImplicit(f.ID) { // they must not pile up while a server is down
			return errUnmerged
		}
		return nil
	}); err != nil {
		return nil, err
	}
	release = l.merge.Postpone(f.ID)
	id := uuid.New()
	s, err := l.snapshots.TakeTemporary(ctx, f.Path, id[:])
	if err == nil && s.File != f.ID {
		err = consolidate.ErrReadersChanged
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}
