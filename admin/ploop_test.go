package admin_test

import (
	"errors"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

func TestOnlyALUNOfItsCurrentStateKeepsADiskFromARollback(t *testing.T) {
	const disk, monday = "/ct/DiskDescriptor.xml", "{11111111-0000-0000-0000-000000000000}"
	cluster, m := startMounted(t)
	c, ctx := cluster.Admin, t.Context()
	m.mkdir("ct")
	directory := ok(m.disks.Folder(ctx, "/ct"))
	format := ploop.Format{Geometry: image.Geometry{Version: 2, Size: 1 << 20, Cluster: 64 << 10}}
	check(ploop.Create(directory, descriptor.Name, "root.hds", format, nil))
	tree := ok(ploop.Open(directory, descriptor.Name, ""))
	check(tree.Snapshot(monday))
	tree.Close()
	disks := ok(c.OpenPloopDisks())
	defer func() { check(disks.Close()) }()

	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"127.0.0.1:3261"}}))
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk + "@" + monday}))
	check(disks.CheckRollback(ctx, disk))
	ok(c.AddLUN(ctx, "t", 2, admin.AddLUNOptions{Disk: disk}))
	check(disks.CheckRollback(ctx, "/other/DiskDescriptor.xml"))
	err := disks.CheckRollback(ctx, disk)
	wantError(t, err, admin.Refused, "as LUN 2 of target")
	if !errors.Is(err, image.ErrBusy) {
		t.Errorf("%v does not count as a disk in use", err)
	}

	plan := ok(c.PlanDeleteLUN(ctx, "t", 2))
	if !strings.HasSuffix(plan.Question(), "is kept.") {
		t.Error(plan.Question())
	}
	ok(c.DeleteLUN(ctx, plan))
	check(disks.CheckRollback(ctx, disk))
}
