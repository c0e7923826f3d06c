package admin_test

import (
	"context"
	"strconv"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
)

type change func(context.Context) error

// wantConditional checks that a change is refused with a stale revision, and accepted with the
// current one.
func wantConditional(t *testing.T, name string, current admin.Condition, run change) {
	t.Helper()
	stale := current
	stale.Revision++
	if err := run(admin.If(t.Context(), stale)); admin.CodeOf(err) != admin.Changed {
		t.Errorf("%s with a stale revision: %q, %v", name, admin.CodeOf(err), err)
	}
	if err := run(admin.If(t.Context(), current)); err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

func TestEveryChangeHonorsItsCondition(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx, label := t.Context(), admin.LabelChange{Set: views.Labels{"a": "b"}}
	volume := func(what, name string, run change) {
		v := ok(c.Volume(ctx, name))
		wantConditional(t, what, admin.Condition{Volume: name, UUID: v.UUID, Revision: v.Revision}, run)
	}
	snapshot := func(what string, run change) {
		s := ok(c.Snapshot(ctx, "demo@s"))
		wantConditional(t, what, admin.Condition{Snapshot: s.UUID, Revision: s.Revision}, run)
	}
	volume("snapshot", "demo", func(ctx context.Context) error {
		return errorOnly(c.TakeSnapshots(ctx, []string{"demo"}, admin.SnapshotOptions{Name: "s"}))
	})
	volume("resize", "demo", func(ctx context.Context) error { return errorOnly(c.ResizeVolume(ctx, "demo", 4<<20)) })
	volume("label", "demo", func(ctx context.Context) error { return errorOnly(c.SetLabels(ctx, "demo", label)) })
	volume("schedule", "demo", func(ctx context.Context) error {
		return errorOnly(c.ScheduleSnapshots(ctx, "demo", &views.Schedule{Daily: 1}))
	})
	volume("roll back", "demo", func(ctx context.Context) error { return errorOnly(c.Rollback(ctx, ok(c.PlanRollback(ctx, "demo@s")))) })
	volume("attach", "demo", func(ctx context.Context) error { return errorOnly(c.Attach(ctx, "demo", admin.AttachOptions{})) })
	volume("detach", "demo", func(ctx context.Context) error {
		return errorOnly(c.Detach(ctx, "demo", admin.DetachOptions{Forget: true}))
	})
	volume("quota", "/", func(ctx context.Context) error { return errorOnly(c.SetQuota(ctx, "/", 1<<40)) })
	volume("attributes", "/", func(ctx context.Context) error {
		return errorOnly(c.SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"replicas": "2"}, Recursive: true}))
	})
	snapshot("label a snapshot", func(ctx context.Context) error { return errorOnly(c.SetLabels(ctx, "demo@s", label)) })
	snapshot("unprotect", func(ctx context.Context) error { return errorOnly(c.ProtectSnapshot(ctx, "demo@s", false)) })
	snapshot("delete", func(ctx context.Context) error {
		return c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@s")))
	})
	volume("rename", "demo", func(ctx context.Context) error { return c.RenameVolume(ctx, "demo", "new") })
	wantError(t, errorOnly(c.ResizeVolume(admin.If(ctx, admin.Condition{Volume: "new", UUID: "nonsense"}), "new", 8<<20)), admin.NotFound, "new")
	volume("remove", "new", func(ctx context.Context) error { return c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "new"))) })
}

func TestConditionalIncrementsAreNeverLost(t *testing.T) {
	const hosts, each = 4, 10
	cluster, c := withVolume(t, 0)
	var writers sync.WaitGroup
	for range hosts {
		host := cluster.NewClient(nil)
		writers.Go(func() {
			for done := 0; done < each; {
				v := ok(host.Volume(t.Context(), "demo"))
				n, _ := strconv.Atoi(v.Labels["n"])
				ctx := admin.If(t.Context(), admin.Condition{Volume: "demo", Revision: v.Revision})
				if _, err := host.SetLabels(ctx, "demo", admin.LabelChange{Set: views.Labels{"n": strconv.Itoa(n + 1)}}); admin.CodeOf(err) != admin.Changed {
					check(err)
					done++
				}
			}
		})
	}
	writers.Wait()
	if got := ok(c.Volume(t.Context(), "demo")).Labels["n"]; got != strconv.Itoa(hosts*each) {
		t.Errorf("%d increments give %s", hosts*each, got)
	}
}
