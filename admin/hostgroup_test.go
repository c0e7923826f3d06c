package admin_test

import (
	"slices"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/itest/harness/effort"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

func TestALUNFromTheTrashIsNotGivenToANewGroupOfTheSameName(t *testing.T) {
	effort.Slow(t)
	c, ctx := admintest.Start(t, 1).Admin, t.Context()
	ok(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"trash": "1d"}}))
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.UnregisterTarget(ctx, "t", false))
	ok(c.CreateHostGroup(ctx, "kept", admin.HostGroupOptions{}))
	ok(c.CreateHostGroup(ctx, "reused", admin.HostGroupOptions{}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Size: 1 << 20, Groups: []string{"kept:ro", "reused"}}))
	ok(c.DeleteLUN(ctx, &admin.DeleteLUNPlan{Name: "t", Number: 1}))
	if err := c.DeleteHostGroup(ctx, "reused", 0); err != nil {
		t.Fatal(err)
	}
	ok(c.CreateHostGroup(ctx, "reused", admin.HostGroupOptions{}))
	ok(c.RestoreTrash(ctx, ok(c.PlanRestoreTrash(ctx, lunVolume, admin.RestoreTrashOptions{}))))
	if got := ok(c.Target(ctx, "t")).LUNs[0].GroupList(); !slices.Equal(got, []string{"kept:ro"}) {
		t.Errorf("groups %q", got)
	}
}

func TestACloneOfAMaskedLUNIsNotOpenByDefault(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	takeSnapshot(t, c, "demo", "a")
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@a")))) // the snapshot now belongs to a former state
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Volume: "demo", Groups: []string{"none"}}))
	_, err := c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{From: "demo@a"})
	wantError(t, err, admin.Refused, "--group all")
	ok(c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{From: "demo@a", Groups: []string{"all"}}))
}

func TestASecondLUNOfAMaskedDiskIsNotOpenByDefault(t *testing.T) {
	const disk = "ct/DiskDescriptor.xml"
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	m.mkdir("ct")
	format := ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}
	check(ploop.Create(ok(m.disks.Folder(ctx, "/ct")), descriptor.Name, "root.hds", format, nil))
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk, Groups: []string{"none"}}))
	_, err := c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{Disk: disk})
	wantError(t, err, admin.Refused, "--group all")
	ok(c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{Disk: disk, Groups: []string{"all"}}))
	ok(c.SetLUN(ctx, "t", 1, admin.SetLUNOptions{Groups: []string{"all"}}))
	ok(c.AddLUN(ctx, "t", 3, admin.AddLUNOptions{Disk: disk}))
}
