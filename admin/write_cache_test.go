package admin_test

import (
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

func TestALUNThatShowsAPloopDiskRefusesWriteCache(t *testing.T) {
	const disk = "ct/DiskDescriptor.xml"
	cluster, m := startMounted(t)
	c, ctx, cached := cluster.Admin, t.Context(), attr.Values{attr.WriteCache: "on"}
	m.mkdir("ct")
	format := ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}
	check(ploop.Create(ok(m.disks.Folder(ctx, "/ct")), descriptor.Name, "root.hds", format, nil))
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}}))
	_, err := c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk, Attributes: cached})
	wantError(t, err, admin.Invalid, "set it on the directory of /"+disk)
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk}))
	_, err = c.SetAttributes(ctx, "iscsi/t/1", admin.AttributeOptions{Values: cached})
	wantError(t, err, admin.Invalid, "set it on the directory of /"+disk)
	ok(c.SetAttributes(ctx, "ct", admin.AttributeOptions{Values: cached}))
}
