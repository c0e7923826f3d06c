package admin_test

import (
	"bytes"
	"testing"

	"pstorage/admin"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
)

// A patch is correct only if the cluster reports every changed page.
func TestBackupsReadOnlyTheChangedPages(t *testing.T) {
	effort.Slow(t)
	const boundary = 1 << 20 // between two chunks, and between two blocks of a backup
	_, c := withVolume(t, 1)
	r, _ := newRepository(t)
	ctx := t.Context()
	submit := func(request *block.Request) {
		v, client := openVolume(t, c, "demo")
		blocktest.Must(t, v, request)
		check(client.Close())
	}
	write := func(offset int64, length int) {
		submit(blocktest.Write(offset, blocktest.Bytes(uint64(offset), length)))
	}
	write(boundary-32*block.Size, 64*block.Size)
	backUp(t, c, r, "demo")
	for _, step := range []struct {
		what   string
		change func()
		pages  int64
	}{
		{"a sector", func() { write(boundary+512, 512) }, 1},
		{"across the boundary", func() { write(boundary-512, 1024) }, 2},
		{"zeros", func() { submit(blocktest.Zero(block.WriteZeroes, boundary+block.Size+512, block.Size)) }, 3},
		{"behind a deleted snapshot", func() {
			write(boundary-2*block.Size, block.Size)
			ok(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "between"}))
			check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@between"))))
		}, 2},
	} {
		step.change()
		if b := backUp(t, c, r, "demo"); b.Read != step.pages*block.Size {
			t.Errorf("%s: read %d bytes, want %d pages", step.what, b.Read, step.pages)
		}
		if !bytes.Equal(contentsOfBackup(t, r, "demo"), contentsOf(t, c, "demo")) {
			t.Fatalf("%s: the backup differs from the volume", step.what)
		}
	}
}
