package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/client"
	"pstorage/meta/hapb"
)

func TestAReleaseIsATaskUntilItsServerIsDropped(t *testing.T) {
	cluster, c := withVolume(t, 2)
	ctx := t.Context()
	ok(c.SetAttributes(ctx, "demo", admin.AttributeOptions{Values: attr.Values{"replicas": "1"}}))
	writeBlock(t, c, "demo", 0, 1)
	holder := uint32(1025)
	if ok(c.PlanRelease(ctx, []uint32{holder}, true)).Servers[0].Chunks == 0 {
		holder = 1026
	}
	id, index := admin.ReleaseTaskID(holder), cluster.ServerOf(holder)
	isListed := func() bool {
		return slices.ContainsFunc(ok(c.Tasks(ctx)), func(t views.Task) bool { return t.ID == id })
	}
	check(cluster.StopServer(index)) // it has the only replica, so the release lasts
	ok(c.ReleaseChunkServers(ctx, []uint32{holder}, admin.ReleaseOptions{}))
	eventually.Succeeds(t, time.Minute, func() error {
		if task := ok(c.Task(ctx, id)); task.Progress() != "1 left" || !isListed() {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
	wantTask(t, ok(c.CancelTask(ctx, id)), views.TaskCanceled, "")
	if slices.ContainsFunc(ok(c.ChunkServers(ctx)), func(s views.CS) bool { return s.Releasing }) || isListed() {
		t.Error("the release continues")
	}

	ok(c.ReleaseChunkServers(ctx, []uint32{holder}, admin.ReleaseOptions{}))
	check(cluster.StartServer(ctx, index))
	wantTask(t, cluster.AwaitTask(id), views.TaskSucceeded, "dropped chunk server")
	wantTask(t, ok(c.CancelTask(ctx, id)), views.TaskSucceeded, "")
	_ = cluster.StopServer(index) // it may report that it was removed
	wantBlock(t, c, "demo", 0, 1)
	for _, unknown := range []string{admin.ReleaseTaskID(7), admin.ReleaseTaskID(1025 + 1026 - holder), "release-x", "drain-", "drain"} {
		wantError(t, errorOnly(c.CancelTask(ctx, unknown)), admin.NotFound, "does not exist")
	}
}

func TestADrainTaskSucceedsOnlyWhenTheResourcesAreServedElsewhere(t *testing.T) {
	node := &hapb.Node{Id: "id-1", Name: "host1", Drained: true}
	moved := &hapb.Resource{Name: "r", Node: "id-2", Reason: "the volume is in use", Events: []*hapb.Event{{From: "host1", To: "host2"}}}
	state := &hapb.StatusReply{Nodes: []*hapb.Node{node}, Resources: []*hapb.Resource{moved}}
	c := admin.New(admin.Config{Dial: func(...client.Option) (*admin.Conn, error) { return &admin.Conn{HA: fixedHA{state: state}}, nil }})
	for _, step := range []struct {
		left        uint32
		moved       hapb.Resource_Status
		state, says string
	}{
		{2, hapb.Resource_ACTIVE, views.TaskRunning, "2 left"},
		{0, hapb.Resource_STARTING, views.TaskRunning, moved.Reason},
		{0, hapb.Resource_BROKEN, views.TaskFailed, moved.Reason},
		{0, hapb.Resource_ACTIVE, views.TaskSucceeded, "host1 is drained"},
	} {
		node.Resources, moved.Status = step.left, step.moved
		got := ok(c.Task(t.Context(), admin.DrainTaskID(node.Id)))
		if got.State != step.state || !strings.Contains(got.Progress()+got.Output+got.Error, step.says) {
			t.Errorf("%+v: got %+v", step, got)
		}
	}
}
