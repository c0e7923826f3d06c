package admin_test

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
)

func TestALUNThatShowsAPloopDiskRefusesWriteCache(t *testing.T) {
	const disk = "ct/DiskDescriptor.xml"
	_, c := withVolume(t, 1)
	ctx, raw, cached := t.Context(), filepath.Join(t.TempDir(), "disk.raw"), attr.Values{attr.WriteCache: "on"}
	check(os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	ok(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1"}}))
	ok(c.CreateDirectory(ctx, "ct", nil))
	check(c.Convert(ctx, raw, admin.VolumePrefix+disk, admin.ConvertOptions{}))
	ok(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}}))
	_, err := c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk, Attributes: cached})
	wantError(t, err, admin.Invalid, "set it on the directory of /"+disk)
	ok(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Disk: disk}))
	_, err = c.SetAttributes(ctx, "iscsi/t/1", admin.AttributeOptions{Values: cached})
	wantError(t, err, admin.Invalid, "set it on the directory of /"+disk)
	ok(c.SetAttributes(ctx, "ct", admin.AttributeOptions{Values: cached}))
}
