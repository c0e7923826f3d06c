package admin_test

import (
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
)

func TestInheritingRecursivelyRemovesTheOwnValuesBelow(t *testing.T) {
	t.Parallel()
	c, ctx := admintest.Start(t, 0).Admin, t.Context()
	succeeds := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	own := attr.Values{"tier": "2", "max-iops": "10", "chunk-size": "1M"}
	succeeds(c.CreateDirectory(ctx, "d", own))
	succeeds(c.CreateVolume(ctx, "d/v", admin.VolumeOptions{Size: 512, Attributes: own}))
	values, err := attr.Parse([]string{"tier=inherit", "chunk-size=inherit"})
	succeeds(nil, err)
	succeeds(c.SetAttributes(ctx, "d", admin.AttributeOptions{Values: values, Recursive: true}))
	succeeds(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"tier": "3"}}))
	if v, err := c.Volume(ctx, "d/v"); err != nil || *v.Tier != 3 || *v.MaxIOPS != 10 || v.ChunkSize != 1<<20 {
		t.Errorf("%v, %v", v.Pairs(), err)
	}
}
