package admin_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

func TestTasksFollowTheirVolumes(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := admin.WithToken(t.Context(), views.APIToken{ID: "01", Name: "ci"})
	writeBlock(t, c, "demo", 1<<20, 1)
	takeSnapshot(t, c, "demo", "s")
	want := map[string]string{"idle": views.TaskSucceeded, "open": views.TaskSucceeded, "renamed": views.TaskSucceeded,
		"canceled": views.TaskCanceled, "deleted": views.TaskFailed, "snapped": views.TaskFailed}
	tasks := map[string]views.Task{}
	for name := range want {
		ok(c.Clone(ctx, "demo@s", []string{name}, smallVolume.Attributes.Changeable()))
		tasks[name] = ok(c.StartFlatten(ctx, name))
	}
	_, front := openVolume(t, c, "open")
	check(c.RenameVolume(ctx, "renamed", "moved"))
	ok(c.Clone(ctx, "demo@s", []string{"renamed"}, nil))
	ok(c.CancelTask(ctx, tasks["canceled"].ID))
	check(c.RemoveVolume(ctx, ok(c.PlanRemoveVolume(ctx, "deleted"))))
	takeSnapshot(t, c, "snapped", "s")

	running, stop := context.WithCancel(t.Context())
	var runner sync.WaitGroup
	runner.Go(func() { cluster.NewClient(nil).RunTasks(running, func() bool { return true }) })
	for name, state := range want {
		eventually.Succeeds(t, time.Minute, func() error {
			if got := ok(c.Task(ctx, tasks[name].ID)); got.State != state || got.Token != "ci" || got.Finished == nil ||
				(got.Error != "") != (state == views.TaskFailed) {
				return fmt.Errorf("%s: %+v", name, got)
			}
			return nil
		})
	}
	stop()
	runner.Wait()
	check(front.Close())

	for name, flat := range map[string]bool{"idle": true, "open": true, "moved": true, "renamed": false, "canceled": false, "snapped": false} {
		if v := ok(c.Volume(ctx, name)); (v.Parent == "") != flat || v.Flattening {
			t.Errorf("%s: %+v", name, v)
		}
		wantBlock(t, c, name, 1<<20, 1)
	}
	if got := ok(c.CancelTask(ctx, tasks["renamed"].ID)); got.Volume != "moved" || !strings.HasSuffix(got.Outcome(), "has already succeeded") {
		t.Errorf("a finished task: %+v", got)
	}
	eventually.Succeeds(t, time.Minute, func() error {
		events := ok(ok(c.Conn()).Events.ListEvents(ctx, &metapb.ListEventsRequest{})).String()
		if !strings.Contains(events, "task was canceled") {
			return fmt.Errorf("events: %s", events)
		}
		return nil
	})
	for _, id := range []string{"0", "99", "x"} {
		wantError(t, errorOnly(c.Task(ctx, id)), admin.NotFound, "does not exist")
	}
}

func TestATaskWaitsForFreeSpace(t *testing.T) {
	cluster, c := withVolume(t, 1)
	writeBlock(t, c, "demo", 0, 1)
	takeSnapshot(t, c, "demo", "s")
	ok(c.Clone(t.Context(), "demo@s", []string{"clone"}, smallVolume.Attributes.Changeable()))
	task := ok(c.StartFlatten(t.Context(), "clone"))

	var refusals atomic.Int32
	full := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if method == metapb.Meta_Allocate_FullMethodName && refusals.Add(1) <= 2 {
			return status.Error(codes.ResourceExhausted, "the cluster is out of space")
		}
		return invoke(ctx, method, in, out, conn, o...)
	}
	host := admin.New(admin.Config{Root: t.TempDir(), Dial: func(options ...client.Option) (*admin.Conn, error) {
		return cluster.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(full)))...)
	}})
	defer host.Close()
	running, stop := context.WithCancel(t.Context())
	var runner sync.WaitGroup
	runner.Go(func() { host.RunTasks(running, func() bool { return true }) })
	eventually.Succeeds(t, time.Minute, func() error {
		if task = ok(c.Task(t.Context(), task.ID)); task.Finished == nil {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
	stop()
	runner.Wait()
	if task.State != views.TaskSucceeded || refusals.Load() <= 2 {
		t.Errorf("after %d allocations: %+v", refusals.Load(), task)
	}
	wantBlock(t, c, "clone", 0, 1)
}
