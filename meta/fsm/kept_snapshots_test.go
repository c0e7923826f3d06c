package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func (b *bench) wantKept(t *testing.T, path string, want int) {
	t.Helper()
	b.check(t)
	b.inspect(t, func(v *View) {
		if kept := KeptSnapshotsOf(v).At(path); len(kept) != want {
			t.Errorf("%s has %d kept snapshots, want %d", path, len(kept), want)
		}
	})
}

func TestSnapshotsOutliveAFileThatIsUnlinked(t *testing.T) {
	for name, unlink := range map[string]func(*testing.T, *bench, *File){
		"closed": func(t *testing.T, b *bench, f *File) {
			b.shut(t, f)
			must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1})
		},
		"open": func(t *testing.T, b *bench, f *File) {
			must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1, Client: alice})
			b.shut(t, f)
		},
		"after a crash": func(t *testing.T, b *bench, f *File) {
			must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1})
			b.wantKept(t, "/v", 2)
			recovery := []byte(RecoveryClient + "12345678")
			must[*Granted](t, b, &fsmpb.Grant{File: f.ID, Epoch: 1, Holder: &fsmpb.Holder{Id: recovery}})
			must[*File](t, b, &fsmpb.Reconciled{File: f.ID, Epoch: 2, Client: recovery})
			must[*File](t, b, &fsmpb.CloseFile{File: f.ID, Epoch: 2, Client: recovery, Clean: true})
			must[[]string](t, b, purging(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, f := snapped(t)
			others := b.nodes() - 1
			unlink(t, b, f)
			b.wantKept(t, "/v", 2)
			b.wantTrash(t, "")
			for n := range byte(2) {
				must[*fsmpb.Snapshot](t, b, &fsmpb.DeleteSnapshot{Id: snapID(1 + n)})
			}
			if b.numberOf(t, removedFolder) != 0 {
				b.remove(t, removedFolder)
			}
			if b.check(t); b.nodes() != others {
				t.Errorf("%d nodes are left, want %d", b.nodes(), others)
			}
		})
	}
}

func TestTheTrashHidesTheSnapshotsOfAFileUnlessTheyAreToBeKept(t *testing.T) {
	b, f := trashed(t)
	b.shut(t, f)
	must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1})
	b.wantKept(t, "/v", 0)
	b.restore(t, 1, "")
	b.clone(t, 1, "/clone")
	must[*fsmpb.Snapshot](t, b, &fsmpb.ProtectSnapshot{Id: snapID(2), Protected: true})
	b.refused(t, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1}, ErrProtected)
	must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1, KeepSnapshots: true, Restricted: true})
	b.wantKept(t, "/v", 2)
	must[[]string](t, b, purging(2))
	b.wantKept(t, "/v", 2)
}

func TestARollbackRestoresADeletedFileInPlaceOfItsSuccessor(t *testing.T) {
	b, f := snapped(t)
	b.shut(t, f)
	must[*File](t, b, &fsmpb.RemoveName{Folder: Root, Name: "v", Epoch: 1})
	successor := must[*File](t, b, &fsmpb.CreateNode{Path: "/v", Size: 1 << 30})
	b.snap(t, successor, 3)
	b.shut(t, successor)
	b.refused(t, &fsmpb.SwitchSnapshot{Id: snapID(1), Restored: 1}, ErrRevision) // the user has not seen the successor
	restored := must[*File](t, b, &fsmpb.SwitchSnapshot{Id: snapID(1), File: successor.ID, Epoch: 1, Restored: 1})
	if restored.Path != "/v" || restored.Node.Size != 1<<30 || restored.Node.ChunkSize != 16<<20 || b.numberOf(t, "/v") != restored.ID {
		t.Errorf("restored %s: %v", restored.Path, restored.Node)
	}
	b.wantKept(t, "/v", 3)
}
