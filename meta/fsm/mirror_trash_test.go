package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

func TestTheTrashOfASecondaryKeepsADeletedVolumeRestricted(t *testing.T) {
	b, exported := pairedBench(t), memberEntry("/d/a", 0x10, 0)
	exported.Exports, exported.Attributes = []*mirrorpb.Export{{Name: "e", Clients: []string{"192.0.2.7"}}}, &mirrorpb.Attributes{Trash: 3600}
	b.receiveTree(t, treeOffer(0, 1, "", exported))
	mustDo(t, b, committing(1))
	b.receiveTree(t, treeOffer(1, 2, ""))
	mustDo(t, b, committing(2))
	restoring := func(path string) *fsmpb.Command {
		return &fsmpb.Command{Command: &fsmpb.Command_RestoreTrash{RestoreTrash: &fsmpb.RestoreTrash{Id: 1, Path: path, Guard: "cert:x"}}}
	}
	b.refused(t, restoring(""), ErrMirrored)
	mustDo(t, b, restoring("/back"))
	if b.check(t); len(b.dump()["exports"]) != 1 {
		t.Errorf("the restored volume has the exports %q", b.dump()["exports"])
	}
}

func TestAReplicatedDeletionKeepsProtectedSnapshots(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, promoting(0))
	f := b.lookup(t, "/west/d/a")
	kept := &fsmpb.Snapshot{Id: snapID(0x99), Layer: f.Node.Layers[len(f.Node.Layers)-1], Name: "keep", Protected: true}
	mustDo(t, b, &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{{File: f.ID, Epoch: f.Node.Epoch, Idle: true, Snapshot: kept}}})
	b.receiveAfterDemotion(t, memberEntry("/d/b", 0x20, 2))
	b.view(t, func(v *View) error {
		if left := v.Deletions("/west/d/a"); len(left) != 1 || len(left[0].Kept) != 1 {
			t.Errorf("the deletion has left %+v", left)
		}
		_, err := v.Snapshot(kept.Id)
		return err
	})
}

func TestAVolumeThatWasMovedOutOfASplitMirrorDoesNotCostItsUUID(t *testing.T) {
	b := treeBench(t)
	mustDo(t, b, promoting(0))
	f := b.lookup(t, "/west/d/a")
	mustDo(t, b, &fsmpb.Rename{Folder: f.Node.Parent, Name: "a", NewFolder: Root, NewName: "out"})
	b.offerAfterDemotion(t, memberEntry("/d/a", 0x10, 1), memberEntry("/d/b", 0x20, 2))
	b.refused(t, committing(3), ErrMirrored)
}

// offerAfterDemotion lets the peer replace this site's state with point 3, up to the commit.
func (b *bench) offerAfterDemotion(t *testing.T, members ...*mirrorpb.Entry) {
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: snapID(2)}}))
	mustDo(t, b, mirrorCommand(&mirrorpb.Change{Step: &mirrorpb.Change_Consent{Consent: &mirrorpb.Change_Empty{}}}))
	offer := treeOffer(1, 3, "", members...)
	offer.GetChangeMirror().GetBegin().Term = 3
	b.receiveTree(t, offer)
}

func (b *bench) receiveAfterDemotion(t *testing.T, members ...*mirrorpb.Entry) {
	b.offerAfterDemotion(t, members...)
	mustDo(t, b, committing(3))
	b.check(t)
}
