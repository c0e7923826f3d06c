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
