package leader

import (
	"context"
	"crypto/rand"
	"fmt"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// notTrashed refuses a file in the trash to a client that still knows its number.
func notTrashed(f *fsm.File) error {
	if f.Node.Trash != nil {
		return fmt.Errorf("%s: %w", f.Path, fsm.ErrNotFound)
	}
	return nil
}

// forgetLease forgets the lease on a deleted file. That on a file in the trash has to run out,
// since the file may be restored meanwhile (R1).
func (l *Leader) forgetLease(file uint64) {
	if f, err := l.fileOf(file); err != nil || f.Node.Holder == nil {
		l.leases.closed(file)
	}
}

// RestoreTrash takes an entry out of the trash.
func (l *Leader) RestoreTrash(ctx context.Context, in *metapb.RestoreTrashRequest) (*metapb.FileInfo, error) {
	if err := newVolume(in.Path); err != nil {
		return nil, Status(err)
	}
	c := &fsmpb.RestoreTrash{Id: in.Id, Path: in.Path, Parents: in.Parents, NewUuid: in.NewUuid, Guard: "cert:" + rand.Text()}
	if in.InPlace {
		return l.undoRollback(ctx, c)
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_RestoreTrash{RestoreTrash: c}})
	if err != nil {
		return nil, Status(err)
	}
	l.rescan() // it inherits its number of replicas again
	return info(f), nil
}

// undoRollback is SwitchSnapshot for a state in the trash.
func (l *Leader) undoRollback(ctx context.Context, c *fsmpb.RestoreTrash) (*metapb.FileInfo, error) {
	f, err := l.rolledBack(c.Id)
	if err == nil && l.recall(ctx, f) {
		f, err = l.rolledBack(c.Id)
	}
	if err != nil {
		return nil, Status(err)
	}
	end, err := l.Removing(f, func(*fsmpb.Holder) bool { return false })
	if err != nil {
		return nil, Status(err)
	}
	c.Volume = &fsmpb.VolumeEpoch{File: f.ID, Epoch: f.Node.Epoch}
	now, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_RestoreTrash{RestoreTrash: c}})
	if end(err == nil); err != nil {
		return nil, switchStatus(err, f)
	}
	return info(now), nil
}

// rolledBack returns the volume whose rollback an entry can undo.
func (l *Leader) rolledBack(entry uint64) (f *fsm.File, err error) {
	err = l.View(func(v *fsm.View) error {
		e, err := v.Trashed(entry)
		if err != nil {
			return err
		}
		if e.InPlace == 0 {
			return invalid("%s cannot be restored in place, because it is not an earlier state of the volume with that name", e.Path)
		}
		f, err = v.File(e.InPlace)
		return err
	})
	return f, err
}

// checkRestore fails if a tenant would escape a restriction by restoring an entry.
func checkRestore(v *fsm.View, in *metapb.RestoreTrashRequest) error {
	if e, err := v.Trashed(in.Id); err == nil && in.InPlace {
		return v.CheckTenantRollback(e.Path)
	}
	_, err := v.CostOfRestore(in.Id, in.Path)
	return err
}

// Purge deletes up to fsm.MaxPurge entries of the trash, and has their space freed at once. It
// returns the paths of those that still existed.
func (l *Leader) Purge(ctx context.Context, ids []uint64) ([]string, error) {
	paths, err := propose[[]string](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_PurgeTrash{PurgeTrash: &fsmpb.PurgeTrash{Ids: ids}}})
	if err == nil {
		l.recovery.Sweep()
		l.reclaim()
	}
	return paths, err
}

// Fleet returns the chunk servers with their free space.
func (l *Leader) Fleet(v *fsm.View) balance.Fleet {
	return l.sessions.Fleet(v, config.Parse(v.Config()))
}
