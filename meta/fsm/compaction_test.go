package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func TestATemporarySnapshotIsDeletedWhenItIsFlushed(t *testing.T) {
	b, f := snapped(t)
	c := cloning(f)
	c.Files[0].Snapshot.Clone = nil
	if level := LevelOf(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: c}}); level != compactionLevel {
		t.Errorf("the command has level %d", level)
	}
	must[*Taken](t, b, c)
	b.batch(flushed(f.ID, 4))
	b.wantShown(t, f.ID, 2)
	must[*File](t, b, &fsmpb.Merged{File: f.ID, Layer: 3})
	b.check(t)
}

// The new clone would read blocks that a compaction has found dead.
func TestAnImplicitSnapshotGetsNoCloneOnceItCanBeCompacted(t *testing.T) {
	b, f := snapped(t)
	must[*Taken](t, b, cloning(f))
	must[*File](t, b, &fsmpb.CloseFile{File: f.ID, Epoch: 1, Client: alice, Clean: true})
	b.clone(t, 3, "/early")
	must[*File](t, b, &fsmpb.RemoveNode{Path: "/v", Epoch: 1, Deferred: 1})
	b.refused(t, &fsmpb.CloneNode{Snapshot: snapID(3), Path: "/late"}, ErrUnknownSnapshot)
}
