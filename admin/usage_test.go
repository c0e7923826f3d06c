package admin_test

import (
	"fmt"
	"testing"

	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func TestUsageCountsEveryLayerAcrossRollbacks(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	snapshotAfter := func(name string, r *block.Request) {
		v, client := openVolume(t, c, "demo")
		blocktest.Must(t, v, r)
		takeSnapshot(t, c, "demo", name)
		check(client.Close())
	}
	write := func(first, blocks int) *block.Request {
		return blocktest.Write(int64(first)*block.Size, blocktest.Bytes(1, blocks*block.Size))
	}
	snapshotAfter("a", write(0, 8))
	snapshotAfter("b", write(6, 4))
	snapshotAfter("c", blocktest.Zero(block.Discard, 0, 3*block.Size))
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@b"))))
	snapshotAfter("d", write(20, 1))
	snapshotAfter("e", write(9, 2))

	got := views.Map(ok(c.SnapshotUsage(ctx, "demo")), func(u views.Usage) string {
		return fmt.Sprint(u.Name, ":", u.Data/block.Size, "/", *u.Written/block.Size)
	})
	if want := "[a:8/8 b:10/4 c:7/0 d:11/1 e:12/2]"; fmt.Sprint(got) != want {
		t.Errorf("blocks of data and written blocks: %v, want %s", got, want)
	}
	check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@b"))))
	if s := ok(c.VolumeUsage(ctx, "demo"))[0]; s.Snapshots != 15*block.Size || s.DeletedBytes != 4*block.Size {
		t.Errorf("%+v, want 15 blocks in snapshots, 4 of them deleted", s)
	}
}
