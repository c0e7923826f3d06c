package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

var (
	errUnmerged       = errors.New("the previous one has not been merged yet")
	errDaemonsUnknown = errors.New("waiting for the front ends to find the new leader")
)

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

// CheckSnapshotReaders implements consolidate.Leader.
func (l consolidator) CheckSnapshotReaders() error {
	list := l.daemons.List()
	if !list.Complete {
		return errDaemonsUnknown
	}
	for _, d := range list.Daemons {
		if frontEnd := d.Kind != "mdsd" && d.Kind != "csd"; frontEnd && d.SilentUnix == 0 && !d.ChecksDeletion {
			return fmt.Errorf("%s on %s runs an older version; upgrade it", d.Kind, d.Host)
		}
	}
	return nil
}

// infoForReader describes a file for GetChunks. An old client that looks for a file's new parent
// may be reading a deleted snapshot. It is not shown a compacted parent, so its read fails instead
// of returning wrong data (CopyDeleted).
func infoForReader(v *fsm.View, f *fsm.File, in *metapb.GetChunksRequest) *metapb.FileInfo {
	out := info(f)
	if seeksParent := len(in.Only) == 0; seeksParent && !in.ChecksDeletion && v.ReadsCompacted(f.Node) {
		out.Parent = nil
	}
	return out
}
