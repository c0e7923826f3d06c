package admin_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

func removeDeferred(t *testing.T, c *admin.Client, name string) error {
	plan := ok(c.PlanRemoveVolume(t.Context(), name))
	plan.Defer = true
	return c.RemoveVolume(t.Context(), plan)
}

func wantPending(t *testing.T, c *admin.Client, want string) {
	t.Helper()
	list := views.Map(ok(c.ListPending(t.Context(), "")), func(p views.Pending) string { return fmt.Sprint(p.Kind, " ", p.Name, ": ", p.Reason()) })
	if got := strings.Join(list, "; "); got != want {
		t.Errorf("pending: %q, want %q", got, want)
	}
}

func TestADeferredVolumeLosesItsIdentityAndKeepsItsData(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx, options := t.Context(), smallVolume
	options.UUID = "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a10"
	ok(c.CreateVolume(ctx, "v", options))
	ok(c.Attach(ctx, "v", admin.AttachOptions{}))
	writeBlock(t, c, "v", 0, 1)
	ok(c.Clone(ctx, "v", []string{"a", "b"}, nil))
	wantPending(t, c, "")

	_, user := openVolume(t, c, "v")
	wantError(t, removeDeferred(t, c, "v"), admin.Refused, "in use")
	check(user.Close())
	check(removeDeferred(t, c, "v"))
	check(cluster.RestartMeta(ctx))
	wantStates(t, c, "")
	ok(c.CreateVolume(ctx, "v", options))
	writeBlock(t, cluster.NewClient(nil), "v", 0, 2)
	wantBlock(t, c, "a", 0, 1)
	wantPending(t, c, "volume v: needed by clones a, b")

	var hosts sync.WaitGroup
	for _, name := range []string{"a", "b"} {
		other := cluster.NewClient(nil)
		hosts.Go(func() { check(removeDeferred(t, other, name)) })
	}
	hosts.Wait()
	wantPending(t, c, "")
	wantBlock(t, c, "v", 0, 2)
}

func TestAKeptSnapshotIsClonedByItsUUID(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	writeBlock(t, c, "demo", 0, 1)
	takeSnapshot(t, c, "demo", "s")
	id := ok(c.Snapshot(ctx, "demo@s")).UUID
	plan := ok(c.PlanRemoveVolume(ctx, "demo"))
	plan.KeepSnapshots = true
	check(c.RemoveVolume(ctx, plan))
	wantPending(t, c, "volume demo: kept for snapshot "+id)
	exportStream(t, c, id, admin.BackupOptions{})
	ok(c.Clone(ctx, id, []string{"demo"}, smallVolume.Attributes))
	check(c.DeleteSnapshots(ctx, ok(c.PlanDeferredDeleteSnapshots(ctx, id))))
	v, user := openVolume(t, c, "demo")
	blocktest.Must(t, v, blocktest.Write(4096, blocktest.Bytes(2, 4096)))
	check(user.Close())
	ok(c.Flatten(ctx, "demo", admin.FlattenOptions{}))
	wantPending(t, c, "")
	wantBlock(t, c, "demo", 0, 1)
}

func TestPagesOfSnapshotsEndWithKeptOnes(t *testing.T) {
	_, c := withVolume(t, 0)
	ctx, volumes := t.Context(), []string{"d/gone", "d/v", "demo"}
	ok(c.CreateDirectory(ctx, "d", nil))
	for _, name := range volumes[:2] {
		ok(c.CreateVolume(ctx, name, smallVolume))
	}
	for _, name := range []string{"a", "b", "c"} {
		ok(c.TakeSnapshots(ctx, volumes, admin.SnapshotOptions{Name: name, Labels: views.Labels{"skip": fmt.Sprint(name == "b")}}))
	}
	kept := ok(c.Snapshot(ctx, "d/gone@a")).UUID
	for _, name := range []string{"d/gone", "demo"} {
		plan := ok(c.PlanRemoveVolume(ctx, name))
		plan.KeepSnapshots = true
		check(c.RemoveVolume(ctx, plan))
	}
	for _, k := range []struct{ directory, after, want string }{
		{"", "", "d/v@a d/v@c demo (deleted)@a demo (deleted)@c d/gone (deleted)@a d/gone (deleted)@c"},
		{"d", "", "d/v@a d/v@c d/gone (deleted)@a d/gone (deleted)@c"},
		{"", kept, "d/gone (deleted)@c"},
	} {
		for limit := range 4 {
			var names []string
			filter := admin.Filter{Labels: []string{"skip=false"}, Limit: limit, After: k.after}
			for more := true; more; more = filter.After != "" {
				page := ok(c.SnapshotPage(ctx, k.directory, filter))
				names, filter.After = append(names, views.Map(page.Items, views.Snapshot.At)...), page.Next
			}
			if got := strings.Join(names, " "); got != k.want {
				t.Errorf("%q after %q, in pages of %d: %s", k.directory, k.after, limit, got)
			}
		}
	}
}

// deepChain refuses rollbacks until a merge ends.
type deepChain struct {
	metapb.MetaClient
	until time.Time
	merge []*metapb.Consolidation
}

func (m deepChain) SwitchSnapshot(context.Context, *metapb.SwitchSnapshotRequest, ...grpc.CallOption) (*metapb.FileInfo, error) {
	if time.Now().Before(m.until) {
		return nil, ok(status.New(codes.FailedPrecondition, fsm.ErrTooDeep.Error()).WithDetails(&metapb.TooDeep{})).Err()
	}
	return &metapb.FileInfo{Path: "/v"}, nil
}

func (m deepChain) ListPending(context.Context, *metapb.ListPendingRequest, ...grpc.CallOption) (*metapb.ListPendingReply, error) {
	return &metapb.ListPendingReply{Consolidations: m.merge}, nil
}

func TestARollbackWaitsOnlyForAMergeThatMakesProgress(t *testing.T) {
	rollBack := func(merge ...*metapb.Consolidation) (err error) {
		synctest.Test(t, func(t *testing.T) {
			meta := deepChain{until: time.Now().Add(time.Hour), merge: merge}
			c := admin.New(admin.Config{Root: t.TempDir(), Dial: func(...client.Option) (*admin.Conn, error) { return &admin.Conn{Meta: meta}, nil }})
			defer c.Close()
			_, err = c.Rollback(t.Context(), &admin.RollbackPlan{Snapshot: views.Snapshot{Volume: "v", UUID: "0b7cbb52-6f0c-4d4e-9c53-5d3f1c1f7a10"}})
		})
		return err
	}
	check(rollBack(&metapb.Consolidation{Path: "/v", Depth: fsm.MaxParents}))
	wantError(t, rollBack(&metapb.Consolidation{Path: "/v", Depth: fsm.MaxParents, Blocked: "no space"}), admin.Unavailable, "cannot be merged: no space")
	wantError(t, rollBack(), admin.Refused, "too long")
}

func (deepChain) ListClaims(context.Context, *metapb.ListClaimsRequest, ...grpc.CallOption) (*metapb.Claims, error) {
	return &metapb.Claims{}, nil
}
