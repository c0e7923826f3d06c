package leader

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// SwitchSnapshot replaces a volume that no client has open by a clone of one of its snapshots. A
// client that lost the answer may ask again: a switch that is done already is not repeated.
func (l *Leader) SwitchSnapshot(ctx context.Context, in *metapb.SwitchSnapshotRequest) (*metapb.FileInfo, error) {
	f, done, err := l.switchable(in)
	if err == nil && fsm.IsDeleted(f.Node) {
		return restoreKept(ctx, l, in.Id, in.File)
	}
	if err == nil && !done && l.recall(ctx, f) {
		f, done, err = l.switchable(in)
	}
	if err != nil {
		return nil, Status(err)
	}
	if done {
		return info(f), nil
	}
	c := &fsmpb.SwitchSnapshot{Id: in.Id, File: f.ID, Epoch: f.Node.Epoch}
	why := l.View(func(v *fsm.View) error { return v.CheckSwitch(c) })
	if why != nil && !errors.Is(why, fsm.ErrUnclean) {
		return nil, Status(why)
	}
	end, err := l.Removing(f, func(*fsmpb.Holder) bool { return false })
	if err != nil {
		return nil, Status(err) // it is in use: that is why it is not clean
	}
	if why != nil {
		end(false)
		return nil, switchStatus(why, f)
	}
	now, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SwitchSnapshot{SwitchSnapshot: c}})
	end(err == nil)
	if err != nil {
		return nil, switchStatus(err, f)
	}
	l.log.Info("volume rolled back to a snapshot", "path", now.Path, "file", now.ID, "before", f.ID, "snapshot", now.Parent.Id)
	return info(now), nil
}

// switchStatus explains that a file whose last holder left it unclean must be opened once first.
func switchStatus(err error, f *fsm.File) error {
	if errors.Is(err, fsm.ErrUnclean) {
		return snapshotStatus(&snapshots.NoHolderError{Paths: []string{f.Path}})
	}
	return Status(err)
}

// switchable returns the file under the name of the snapshot's volume, and whether it was switched
// to that snapshot already. For a kept snapshot, it returns the deleted file.
func (l *Leader) switchable(in *metapb.SwitchSnapshotRequest) (f *fsm.File, done bool, err error) {
	err = l.View(func(v *fsm.View) error {
		s, err := v.Snapshot(in.Id)
		if err != nil {
			return err
		}
		if f, err = v.File(v.VolumeOf(s.File)); err == nil && fsm.IsDeleted(f.Node) {
			if f.Node.KeepsName {
				return nil
			}
			err = fmt.Errorf("the volume of snapshot %s was deleted, so the snapshot can only be cloned or read: %w", fsm.SnapshotLabel(s), fsm.ErrInvalid)
		}
		if err != nil || in.File == 0 || in.File == f.ID {
			return err
		}
		if done = f.Parent != nil && bytes.Equal(fsm.OriginalID(f.Parent.Snapshot), in.Id); !done {
			err = fmt.Errorf("%s: %w", f.Path, fsm.ErrRevision)
		}
		return err
	})
	return f, done, err
}

// Emptied notes that no chunk server has data of a retired state's last layer any more.
func (l *Leader) Emptied(ctx context.Context, file uint64) error {
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Emptied{Emptied: &fsmpb.Emptied{File: file}}})
	return err
}
