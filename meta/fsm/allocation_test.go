package fsm

import (
	"testing"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// rolledBack returns a volume that had one chunk at its snapshot, and four before the rollback.
func rolledBack(t *testing.T, level uint64, trashSeconds uint32) (*bench, *File) {
	b, f := opened(t, 3, 1)
	b.level(t, level)
	must[*File](t, b, trashFor("/f", trashSeconds))
	must[*File](t, b, &fsmpb.Reconciled{File: f.ID, Epoch: 1, Client: alice})
	b.snap(t, f, 1)
	more := &fsmpb.Allocate{File: f.ID, Epoch: 1, Client: alice}
	for index := range uint32(3) {
		more.Chunks = append(more.Chunks, &fsmpb.NewChunk{Index: 1 + index, Servers: []uint32{1025, 1026, 1027}})
	}
	must[*Altered](t, b, more)
	return b, b.switchTo(t, f, 1)
}

func TestARollbackLeavesOnlyTheChunksOfTheSnapshots(t *testing.T) {
	b, f := rolledBack(t, Level, metapb.TrashOff)
	chunk := f.Policy.ChunkSize
	if f.Used() != chunk {
		t.Errorf("the volume uses %d chunks", f.Used()/chunk)
	}
	must[*File](t, b, &fsmpb.Emptied{File: f.Parent.File})
	if err := b.View(func(v *View) error {
		root, err := v.File(Root)
		if u := v.TenantUsage(root); u.Used[SnapshotSpace] != chunk || u.Merging[SnapshotSpace] != 0 {
			t.Errorf("a tenant is charged %+v", u)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	b.delete(t, 1)
	if f = b.look(t, f.ID); f.Used() != chunk {
		t.Errorf("the volume uses %d chunks of its deleted parent", f.Used()/chunk)
	}
	must[*File](t, b, trashFor("/f", 60))
	b.remove(t, "/f")
	if got := b.trash(t)[0].Node.Trash.Allocated; got != chunk {
		t.Errorf("the trash counts %d chunks", got/chunk)
	}
}

func TestTheStateBeforeARollbackCountsOnlyInTheTrash(t *testing.T) {
	b, f := rolledBack(t, Level, 60)
	chunk := f.Policy.ChunkSize
	if trashed := b.trash(t)[0].Node.Trash.Allocated; f.Used() != chunk || trashed != 4*chunk {
		t.Errorf("the volume uses %d chunks, and the trash %d", f.Used()/chunk, trashed/chunk)
	}
}

func TestSnapshotsRecordNoChunksUntilAllServersAreUpgraded(t *testing.T) {
	if _, f := rolledBack(t, snapshotChunksLevel-1, metapb.TrashOff); f.Parent.Chunks != nil || f.EarlierChunks != 4 {
		t.Errorf("%v, %d earlier chunks", f.Parent.Snapshot, f.EarlierChunks)
	}
}
