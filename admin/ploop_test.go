package admin_test

import (
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/internal/claim"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

func TestARollbackOfADiskInvalidatesTheClaimsToItsCurrentState(t *testing.T) {
	const disk, monday = "/ct/DiskDescriptor.xml", "{11111111-0000-0000-0000-000000000000}"
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	m.mkdir("ct")
	directory := ok(m.disks.Folder(ctx, "/ct"))
	format := ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}
	check(ploop.Create(directory, descriptor.Name, "root.hds", format, nil))
	tree := ok(ploop.Open(directory, descriptor.Name, ""))
	check(tree.Snapshot(monday))
	tree.Close()
	disks := ok(c.OpenPloopDisks())
	defer func() { check(disks.Close()) }()

	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk + "@" + monday}))
	target := ok(c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{Disk: disk}))
	check(disks.PrepareRollback(ctx, disk))
	for _, l := range target.LUNs {
		claimAs(t, ok(cluster.Dial()).Meta, claim.LUN(target.IQN, l.Number), "iqn.a", ok(c.Volume(ctx, l.Volume)).ID)
	}
	check(disks.PrepareRollback(ctx, "/other/DiskDescriptor.xml"))
	wantClaims(t, c, target.IQN+"/1 iqn.a current", target.IQN+"/2 iqn.a current")
	check(disks.PrepareRollback(ctx, disk))
	wantClaims(t, c, target.IQN+"/1 iqn.a current", target.IQN+"/2 iqn.a stale")
	wantNotice(t, cluster.Notices(), "client iqn.a may still hold")
	check(disks.PrepareRollback(admin.ClearingClaims(ctx, true), disk))
	wantClaims(t, c, target.IQN+"/1 iqn.a current")

	plan := ok(c.PlanDeleteLUN(ctx, "t", 2))
	if !strings.HasSuffix(plan.Question(), "is kept.") {
		t.Error(plan.Question())
	}
	ok(c.DeleteLUN(ctx, plan))
	check(disks.CheckRollback(ctx, disk))
}

func TestARollbackOfADisksFilesInvalidatesItsClaims(t *testing.T) {
	const disk = "ct/" + descriptor.Name
	cluster, m := startMounted(t)
	c, ctx, meta := cluster.Admin, t.Context(), ok(cluster.Dial()).Meta
	m.mkdir("ct")
	format := ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}
	check(ploop.Create(ok(m.disks.Folder(ctx, "/ct")), descriptor.Name, "root.hds", format, nil))
	ok(c.TakeSnapshots(ctx, []string{disk, "ct/root.hds"}, admin.SnapshotOptions{Name: "s"}))
	for rollbacks, file := range []string{disk, "ct/root.hds"} {
		claimAs(t, meta, disk, "10.0.0.1", claim.DiskContents(0, uint64(rollbacks)))
		wantClaims(t, c, disk+" 10.0.0.1 current")
		ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, file+"@s"))))
		wantClaims(t, c, disk+" 10.0.0.1 stale")
		ok(c.ClearClaims(ctx, disk, "10.0.0.1"))
	}
	wantNotice(t, cluster.Notices(), "client 10.0.0.1 may still hold")
}
