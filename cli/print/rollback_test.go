package print_test

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/console/view"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/cli/print"
)

func ok[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestAVolumeKeepsItsUsageAfterARollback(t *testing.T) {
	c, ctx := admintest.Start(t, 1).Admin, t.Context()
	ok(c.CreateVolume(ctx, "db", admin.VolumeOptions{Size: 8 << 20, Attributes: attr.Values{"replicas": "1", "chunk-size": "1M"}}))
	client := ok(c.BlockClient())
	device := ok(client.Open(ctx, "/db", blockstore.OpenOptions{}))
	blocktest.Must(t, device, blocktest.Write(0, blocktest.Bytes(1, 4096)))
	blocktest.Must(t, device, blocktest.Write(1<<20, blocktest.Bytes(2, 4096)))
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	before := ok(c.PlanRemoveVolume(ctx, "db")).Volume
	if before.Allocated == 0 || before.Allocated == before.Size || before.Earlier != 0 {
		t.Fatalf("before the rollback: %+v", before)
	}
	used := size.Format(before.Allocated)
	ok(c.TakeSnapshots(ctx, []string{"db"}, admin.SnapshotOptions{Name: "s"}))
	ok(c.Rollback(ctx, ok(c.PlanRollback(ctx, "db@s"))))

	plan := ok(c.PlanRemoveVolume(ctx, "db"))
	if v := plan.Volume; v.Allocated != 0 || v.Earlier != before.Allocated {
		t.Errorf("allocated is %d, and allocated_earlier %d", v.Allocated, v.Earlier)
	}
	if !strings.Contains(plan.Question(), used+" allocated") {
		t.Errorf("rm asks: %s", plan.Question())
	}
	var table strings.Builder
	if err := print.VolumeTable(&table, []views.Volume{plan.Volume}); err != nil ||
		!strings.Contains(strings.Join(strings.Fields(table.String()), " "), fmt.Sprint("db 8MiB ", used, " ", before.Chunks, " ")) {
		t.Errorf("ls shows (%v):\n%s", err, table.String())
	}
	if shown := (view.Volume{Volume: plan.Volume}).Taken(); shown != before.Allocated {
		t.Errorf("the console shows %d bytes", shown)
	}
}
