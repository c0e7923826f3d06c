package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// keptFileOut describes the deleted file of a snapshot that is found by its name, or returns nil.
func keptFileOut(v *fsm.View, s *fsmpb.Snapshot) *metapb.KeptFile {
	path, n := fsm.KeptSnapshotsOf(v).FileOf(s)
	if n == nil {
		return nil
	}
	p := fsm.PosixOf(n)
	return &metapb.KeptFile{Path: path, Mode: p.Mode, Uid: p.Uid, Gid: p.Gid}
}

// snapshotOrKept is snapshotAt, but also finds the snapshots of deleted files that had the path.
func snapshotOrKept(v *fsm.View, path, name string) (*fsmpb.Snapshot, error) {
	s, err := snapshotAt(v, path, name)
	if errors.Is(err, fsm.ErrNotFound) || errors.Is(err, fsm.ErrUnknownSnapshot) {
		if kept := fsm.KeptSnapshotsOf(v).Named(path, name); kept != nil {
			return kept, nil
		}
	}
	return s, err
}

// restoreKept is SwitchSnapshot for the snapshot of a deleted file. present is the file that the
// caller has found under its name, or 0.
func restoreKept(ctx context.Context, l *Leader, snapshot []byte, present uint64) (*metapb.FileInfo, error) {
	c := &fsmpb.SwitchSnapshot{Id: snapshot, File: present, Restored: time.Now().UnixNano()}
	end := func(bool) {}
	if present != 0 {
		f, err := l.fileOf(present)
		if err != nil {
			return nil, Status(fmt.Errorf("%v: %w", err, fsm.ErrRevision))
		}
		if err := l.checkLUNDisks(nil, f); err != nil {
			return nil, Status(err)
		}
		var removal *fsmpb.RemoveName
		if removal, end, err = l.unnaming(ctx, f, nil); err != nil {
			return nil, Status(err)
		}
		c.Epoch = removal.Epoch
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SwitchSnapshot{SwitchSnapshot: c}})
	if end(err == nil); err != nil {
		return nil, Status(err)
	}
	l.log.Info("file restored from a snapshot", "path", f.Path, "file", f.ID, "before", present, "snapshot", snapshot)
	return info(f), nil
}
