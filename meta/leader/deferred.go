package leader

import (
	"context"
	"fmt"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// deferredAt returns the time for a deletion that is to be deferred, or else 0.
func deferredAt(wanted bool) int64 {
	if !wanted {
		return 0
	}
	return max(unixNow(), 1)
}

// checkDeferral fails if data of a volume would stay, but the volume was not closed cleanly. Force
// does not help then: nobody could reconcile the replicas later.
func (l *Leader) checkDeferral(f *fsm.File, c *fsmpb.RemoveNode) error {
	return l.View(func(v *fsm.View) error {
		switch {
		case f.Node.Clean || f.Node.Directory || f.Node.Target != "" || !v.Outlives(f.ID, c):
			return nil
		case l.LeaseOver(f.ID, f.Node):
			return &snapshots.NoHolderError{Paths: []string{f.Path}}
		}
		return fmt.Errorf("%s: %w on %s; close it there first, because its data is still needed", f.Path, fsm.ErrInUse, f.Node.Holder.Host)
	})
}

// ListPending lists the deferred deletions, and the chains of parents that are being shortened.
func (l *Leader) ListPending(_ context.Context, in *metapb.ListPendingRequest) (*metapb.ListPendingReply, error) {
	out := &metapb.ListPendingReply{}
	err := l.View(func(v *fsm.View) error {
		for _, d := range v.Deletions(in.Path) {
			p := &metapb.PendingDeletion{Path: d.Path, DeletedUnix: d.Time, Allocated: d.Allocated, Clones: d.Clones, Kept: d.Kept}
			if s := d.Snapshot; s != nil {
				p.Snapshot, p.Name = s.Id, fsm.SnapshotLabel(s)
			}
			out.Deletions = append(out.Deletions, p)
		}
		return nil
	})
	if err == nil && len(out.Deletions) > maxList {
		err = invalid("there are more than %d pending deletions; specify a directory", maxList)
	}
	if err == nil {
		out.Consolidations, err = l.consolidate.List(in.Path)
	}
	return out, Status(err)
}
