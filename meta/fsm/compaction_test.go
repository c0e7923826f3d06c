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

// deletedAboveKept returns a volume that reads from a deleted snapshot, and its compaction.
func deletedAboveKept(t *testing.T) (*bench, *Copy) {
	b, f := snapped(t)
	b.snap(t, f, 3)
	b.switchTo(t, f, 3)
	b.delete(t, 3)
	return b, &Copy{Original: snapID(3), Base: snapID(2)}
}

func TestACompactionAddsNoLevelToALongChain(t *testing.T) {
	b, c := deletedAboveKept(t)
	end := b.fill(t, c)
	b.rounds(t, "/v", 10, 10+DeepChain, func(byte) {})
	b.refused(t, end, ErrConflict)
}

func TestACompactionWaitsForAHolderThatMayNotFollowIt(t *testing.T) {
	b, c := deletedAboveKept(t)
	end := b.fill(t, c)
	grant := func(checksDeletion bool) {
		f := b.at(t, "/v")
		holder := &fsmpb.Holder{Id: alice, FollowsCopies: true, ChecksDeletion: checksDeletion}
		must[*Granted](t, b, &fsmpb.Grant{File: f.ID, Epoch: f.Node.Epoch, Holder: holder})
	}
	grant(false)
	b.refused(t, end, ErrOldHolder)
	grant(true)
	mustDo(t, b, end)
	b.check(t)
}
