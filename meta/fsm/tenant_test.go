package fsm

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// written is the size of the chunks of the volume that snapped creates.
const written = 16 << 20

func (b *bench) wantSnapshotUsage(t *testing.T, count, used, merging uint64) {
	t.Helper()
	root := b.at(t, "/")
	b.inspect(t, func(v *View) {
		t.Helper()
		if u := v.TenantUsage(root); u.Used[TenantSnapshots] != count || u.Used[SnapshotSpace] != used || u.Merging[SnapshotSpace] != merging {
			t.Errorf("got %+v, want %d snapshots of %d bytes, and %d bytes merging", u, count, used, merging)
		}
	})
}

func TestALayerCountsUntilItIsFreed(t *testing.T) {
	b, f := snapped(t)
	b.wantSnapshotUsage(t, 2, 2*written, 0)
	b.clone(t, 1, "/c")
	b.switchTo(t, f, 2)
	b.wantSnapshotUsage(t, 2, 2*written, written) // the state before the rollback
	b.removeDeferred(t, "/v", true)
	b.wantSnapshotUsage(t, 2, 2*written, written)
	mustDo(t, b, &fsmpb.DeleteSnapshot{Id: snapID(1), Deferred: 1})
	b.delete(t, 2)
	b.wantSnapshotUsage(t, 1, written, 2*written) // the clone's parent
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/c"})
	b.wantSnapshotUsage(t, 0, 0, 0)
}

func TestAScheduleReservesTheSnapshotsThatItCanDelete(t *testing.T) {
	b, f := snapped(t)
	schedule, size := &fsmpb.Schedule{Hourly: 2, Daily: 1}, b.look(t, f.ID).Node.Size
	mustDo(t, b, &fsmpb.SetSchedule{Path: "/v", Schedule: schedule})
	b.wantSnapshotUsage(t, 5, 2*written+3*size, 0)
	scheduled := take(f.ID, 1, b.look(t, f.ID).Node.Layers[2], 3)
	scheduled.Snapshot.Scheduled = 1
	mustDo(t, b, takes(scheduled))
	b.wantSnapshotUsage(t, 5, 2*written+3*size, 0)
	f = b.look(t, f.ID)
	b.inspect(t, func(v *View) {
		for _, c := range [][2]Amounts{
			{v.CostOfChange(f, size, schedule, snapID(3)), snapshotAmounts(1, written)},
			{v.CostOfChange(f, size, schedule, snapID(1)), {}},
			{v.CostOfChange(f, size+512, schedule, nil), snapshotAmounts(0, 3*512)},
			{v.CostOfChange(f, size, &fsmpb.Schedule{Weekly: 4}, nil), snapshotAmounts(1, size)},
			{v.CostOfChange(f, size, nil, nil), {}},
			{v.CostOfSnapshot("/v", snapID(3)), {}},
			{v.CostOfSnapshot("/v", snapID(4)), snapshotAmounts(1, written)},
		} {
			if c[0] != c[1] {
				t.Errorf("got %v, want %v", c[0], c[1])
			}
		}
	})
	b.clone(t, 3, "/c")
	b.wantSnapshotUsage(t, 6, 3*written+3*size, 0)
}

func TestATenantCannotOutrunMerges(t *testing.T) {
	b, f := snapped(t)
	check := func(want string) {
		t.Helper()
		b.inspect(t, func(v *View) {
			t.Helper()
			got, err := "", v.CheckTenantLimits("/", snapshotAmounts(1, written))
			if refusal, is := errors.AsType[*TenantError](err); is {
				got = refusal.Reason.String()
			}
			if got != want {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
	mustDo(t, b, &fsmpb.SetTenantLimits{Path: "/", Set: map[string]uint64{"snapshot_space": 4 * written}})
	b.snap(t, f, 3)
	b.snap(t, f, 4)
	check("LIMIT")
	b.delete(t, 1)
	check("")
	b.snap(t, f, 5)
	b.delete(t, 2)
	check("BUSY")
	b.mergeAll(t)
	check("")
}

func TestTenantLimitsAreInherited(t *testing.T) {
	b, _, _ := reconciled(t)
	for _, c := range []any{
		&fsmpb.CreateNode{Path: "/p", Directory: true}, &fsmpb.CreateNode{Path: "/p/t", Directory: true},
		&fsmpb.SetQuota{Path: "/p", Limit: 100}, &fsmpb.SetQuota{Path: "/p/t", Limit: 1 << 63},
		&fsmpb.SetTenantLimits{Path: "/", Set: map[string]uint64{"volumes": 1, "exports": 2}},
		&fsmpb.SetTenantLimits{Path: "/p/t", Set: map[string]uint64{"volumes": 0, "exports": 3}},
		&fsmpb.SetTenantLimits{Path: "/p/t", Inherit: []string{"exports"}},
	} {
		mustDo(t, b, c)
	}
	b.refused(t, &fsmpb.SetTenantLimits{Path: "/p", Inherit: []string{"other"}}, ErrInvalid)
	b.refused(t, &fsmpb.SetTenantLimits{Path: "/p", Set: map[string]uint64{"tasks": 1}, Inherit: []string{"tasks"}}, ErrInvalid)
	b.refused(t, &fsmpb.SetTenantLimits{Path: "/g"}, ErrInvalid)
	tenant := b.at(t, "/p/t")
	b.inspect(t, func(v *View) {
		if got := fmt.Sprintln(v.TenantLimits(tenant)); got != "[400 4000 0 2 16] [  /p/t / ]\n" {
			t.Error(got)
		}
	})
}

func TestTenantFieldsWaitForTheirLevel(t *testing.T) {
	b := newBench(t)
	b.level(t, tenantLevel-1)
	for _, c := range []any{
		&fsmpb.SetTenantLimits{Path: "/"}, &fsmpb.SetExport{Export: &fsmpb.Export{ByTenant: true}}, &fsmpb.DeleteExport{ByTenant: true},
		&fsmpb.RecordEvents{Events: []*fsmpb.Event{{Code: "a", Tenant: "/t"}}},
	} {
		b.refused(t, c, ErrLevel)
	}
}

func TestLostIOLimits(t *testing.T) {
	for _, c := range []struct {
		from, to Serving
		want     *fsmpb.Attributes
	}{
		{Serving{}, Serving{MaxIOPS: 10, BurstIOPS: 20, BurstSeconds: 60}, nil},
		{Serving{MaxIOPS: metapb.NoLimit}, Serving{}, nil},
		{Serving{MaxIOPS: 10, BurstIOPS: 50}, Serving{MaxIOPS: 5, BurstIOPS: 50}, nil},
		{Serving{MaxIOPS: 10}, Serving{MaxIOPS: metapb.NoLimit}, &fsmpb.Attributes{MaxIops: 10}},
		{Serving{MaxIOPS: 10}, Serving{MaxIOPS: 100, BurstIOPS: 50}, &fsmpb.Attributes{MaxIops: 10, BurstIops: 10}},
		{Serving{MaxIOPS: 10, BurstIOPS: metapb.NoLimit}, Serving{MaxIOPS: 10, BurstIOPS: 50}, &fsmpb.Attributes{BurstIops: 10}},
		{Serving{MaxBandwidth: 10, BurstBandwidth: 50}, Serving{MaxIOPS: 1, BurstSeconds: 60},
			&fsmpb.Attributes{MaxBandwidth: 10, BurstBandwidth: 50, BurstSeconds: metapb.DefaultBurstSeconds}},
	} {
		if got := lostIOLimits(c.from, c.to); !proto.Equal(got, c.want) {
			t.Errorf("from %+v to %+v: got %v, want %v", c.from, c.to, got, c.want)
		}
	}
}

func TestATokenDisplacesOnlyItsOwnFinishedTasks(t *testing.T) {
	b, _ := snapped(t)
	commands := []any{flattenTask("/v", "other")}
	for range MaxFinishedTasks + 1 {
		commands = append(commands, flattenTask("/v", "busy"))
	}
	b.batch(commands...)
	b.inspect(t, func(v *View) {
		if all := v.Tasks(false); len(all) != MaxFinishedTasks || all[len(all)-1].Id != 1 || all[len(all)-2].Id != 4 {
			t.Errorf("%d tasks, of which the oldest are %v", len(all), all[len(all)-2:])
		}
	})
}

func TestATenantDisplacesOnlyItsOwnEvents(t *testing.T) {
	effort.Slow(t)
	b, _, _ := reconciled(t)
	events := []*fsmpb.Event{{Code: "a"}, {Code: "a", Tenant: "/t2"}}
	for range MaxEventsOfTenant + 2 {
		events = append(events, &fsmpb.Event{Code: "a", Tenant: "/t"})
	}
	mustDo(t, b, &fsmpb.RecordEvents{Events: events})
	b.check(t)
	var numbers []uint64
	b.inspect(t, func(v *View) {
		v.Events(0, func(e *fsmpb.Event) bool { numbers = append(numbers, e.Number); return true })
	})
	if len(numbers) != MaxEventsOfTenant+2 || fmt.Sprint(numbers[:3]) != "[1 2 5]" {
		t.Errorf("%d events, of which the oldest are %v", len(numbers), numbers[:3])
	}
}
