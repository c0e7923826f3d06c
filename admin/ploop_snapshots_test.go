package admin_test

import (
	"io"
	"math/rand/v2"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/imagetest"
)

func TestAPloopDiskChangesUnderASnapshotOfItsDirectory(t *testing.T) {
	t.Parallel()
	const disk, size, older, newer = "/web/" + descriptor.Name, 1 << 20, descriptor.GUID("{11111111-0000-0000-0000-000000000000}"),
		descriptor.GUID("{22222222-0000-0000-0000-000000000000}")
	ctx, c := t.Context(), admintest.Start(t, 1).Admin
	ok(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1:1", "chunk-size": "1M"}}))
	ok(c.CreateDirectory(ctx, "web", nil))
	disks := ok(c.OpenPloopDisks())
	defer func() { check(disks.Close()) }()
	directory := ok(disks.Folder(ctx, "/web"))
	check(ploop.Create(directory, descriptor.Name, "root.hds", ploop.Format{Version: 2, Size: size, Cluster: 64 << 10}, nil))
	change := func(do func(*ploop.Tree) error) {
		tree := ok(ploop.Open(directory, descriptor.Name, ""))
		defer tree.Close()
		check(do(tree))
	}
	rnd, model := rand.New(rand.NewPCG(1, 2)), imagetest.New(size)
	write := func() {
		top := ok(disks.Open(ctx, disk, descriptor.Top, true))
		for range 5 {
			check(model.Change(rnd, top, 100))
		}
		check(top.Close())
	}
	write()
	change(func(tree *ploop.Tree) error { return tree.Snapshot(older) })
	write()
	nightly, then := ok(c.TakeSnapshots(ctx, []string{"web/"}, admin.SnapshotOptions{Name: "nightly", Protected: true})), model.Clone()

	write()
	change(func(tree *ploop.Tree) error { return tree.Snapshot(newer) }) // replaces the descriptor
	change(func(tree *ploop.Tree) error { return tree.Delete(older) })   // removes an image
	change(func(tree *ploop.Tree) error { return tree.SetVersion(1) })   // replaces the images

	check(c.Export(ctx, disk[1:]+"@nightly", io.Discard, admin.BackupOptions{})) // its length is no multiple of a sector
	for _, s := range nightly {
		ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, s.Volume+"@nightly"))))
	}
	top := ok(disks.Open(ctx, disk, descriptor.Top, false))
	then.Compare(t, top)
	check(top.Close())
	change(func(tree *ploop.Tree) error { return tree.Delete(older) })
	for _, s := range nightly {
		if list := ok(c.ListSnapshots(ctx, s.Volume)); len(list) != 1 || list[0].UUID != s.UUID {
			t.Errorf("%s has the snapshots %v", s.Volume, list)
		}
	}
}
