package leader

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// Clone makes a clone of a snapshot. That touches no chunk, and needs no lease, since nothing
// writes to a snapshot.
func (l *Leader) Clone(ctx context.Context, in *metapb.CloneRequest) (*metapb.FileInfo, error) {
	if err := newVolume(in.NewPath); err != nil {
		return nil, Status(err)
	}
	c := cloneCommand(in)
	switch f, err := l.created(c.Creation); { // the snapshot may be deleted by now
	case err != nil:
		return nil, Status(err)
	case f != nil:
		return info(f), nil
	}
	var s *fsmpb.Snapshot
	err := l.View(func(v *fsm.View) (err error) { s, err = snapshotToClone(v, in); return err })
	if err != nil {
		return nil, Status(err)
	}
	if err := l.allowClone(in); err != nil {
		return nil, Status(err)
	}
	if err := l.keepIOLimits(ctx, c, s.File); err != nil {
		return nil, Status(err)
	}
	c.Snapshot = s.Id
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Clone{Clone: c}})
	if err != nil {
		return nil, Status(err)
	}
	l.consolidate.Kick()
	return info(f), nil
}

// allowClone checks the attributes of a new clone.
func (l *Leader) allowClone(in *metapb.CloneRequest) error {
	if err := l.allowReplicas(in.Attributes); err != nil {
		return err
	}
	return encodingCheck{l, in.NewPath, in.Attributes, nil, false}.run(in.Check)
}

func snapshotToClone(v *fsm.View, in *metapb.CloneRequest) (*fsmpb.Snapshot, error) {
	if id, ok := fsm.ParseSnapshotID(in.Snapshot); ok && in.Path == "" {
		return v.CloneSource(id)
	}
	return snapshotOrKept(v, in.Path, in.Snapshot)
}

// Flatten orders the holder of a clone to copy what the clone still reads from its parent, or, with
// cancel, to stop doing so.
func (l *Leader) Flatten(ctx context.Context, in *metapb.FlattenRequest) (*metapb.FileInfo, error) {
	var f *fsm.File
	err := l.View(func(v *fsm.View) (err error) {
		if f, err = v.Lookup(in.Path); err != nil {
			return err
		}
		if err := v.CheckFlatten(f.ID, in.Cancel); err != nil || f.Parent == nil || in.Cancel {
			return err
		}
		if l.LeaseOver(f.ID, f.Node) {
			return &snapshots.NoHolderError{Paths: []string{f.Path}}
		}
		return l.scrubs.Guard().CheckParents(v, f)
	})
	if err != nil {
		return nil, snapshotStatus(err)
	}
	if f.Parent == nil || f.Node.Flattening != in.Cancel {
		return info(f), nil // there is nothing to do, or it is done already
	}
	f, err = propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Flatten{Flatten: &fsmpb.Flatten{File: f.ID, Cancel: in.Cancel}}})
	if err != nil {
		return nil, Status(err)
	}
	l.snapshots.Wake(f.Node.Holder.GetId())
	return info(f), nil
}

// Flattened notes that a clone does not need its parent any more.
func (l *Leader) Flattened(ctx context.Context, in *metapb.FlattenedRequest) (*metapb.FlattenedReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Flattened{Flattened: &fsmpb.Flattened{
		File: in.File, Epoch: in.Epoch, Client: in.Client.Id}}})
	if err != nil {
		return nil, Status(err)
	}
	l.log.Info("clone flattened", "file", f.ID, "path", f.Path)
	l.reclaim()
	return &metapb.FlattenedReply{}, nil
}
