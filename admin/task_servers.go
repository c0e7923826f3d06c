package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
)

// ReleaseTaskID returns the ID under which the release of a chunk server is listed as a task.
func ReleaseTaskID(server uint32) string { return fmt.Sprint(views.TaskRelease, "-", server) }

// DrainTaskID returns the ID under which the drain of a host is listed as a task. node is the ID
// of the host.
func DrainTaskID(node string) string { return views.TaskDrain + "-" + node }

// serverTasks presents releases and drains as tasks. They need no record of their own, because the
// flag of the server or host is durable, and the leader acts on it.
type serverTasks struct{ c *Client }

func isServerTask(id string) bool {
	kind, _, _ := strings.Cut(id, "-")
	return kind == views.TaskRelease || kind == views.TaskDrain
}

// unfinished returns the releases and drains that still have something to move.
func (s serverTasks) unfinished(ctx context.Context) ([]views.Task, error) {
	releases, err := s.releases(ctx)
	if err != nil {
		return nil, err
	}
	drains, err := s.drains(ctx)
	return slices.DeleteFunc(append(releases, drains...), func(t views.Task) bool { return t.Finished != nil }), err
}

// find also returns a task that has succeeded or failed. A canceled one leaves no trace.
func (s serverTasks) find(ctx context.Context, id string) (views.Task, error) {
	list := s.releases
	if strings.HasPrefix(id, views.TaskDrain) {
		list = s.drains
	}
	all, err := list(ctx)
	return taskWithID(all, id, err)
}

func (s serverTasks) cancel(ctx context.Context, id string) (views.Task, error) {
	t, err := s.find(ctx, id)
	if err != nil || t.Finished != nil {
		return t, err
	}
	_, subject, _ := strings.Cut(id, "-")
	if t.Kind == views.TaskDrain {
		_, err = s.c.Undrain(ctx, HANodeRef{Name: subject})
	} else {
		server, _ := strconv.ParseUint(subject, 10, 32) // the task was found by this ID
		_, err = s.c.CancelRelease(ctx, []uint32{uint32(server)})
	}
	return finishedTask(t, views.TaskCanceled, ""), err
}

func (s serverTasks) releases(ctx context.Context) ([]views.Task, error) {
	reply, err := s.c.status(ctx, "list tasks", &metapb.StatusRequest{})
	leaving := slices.DeleteFunc(slices.Clone(reply.GetServers()), func(server *metapb.Server) bool {
		return !server.GetReleasing() && server.GetState() != metapb.Server_DROPPED
	})
	return views.Map(leaving, func(server *metapb.Server) views.Task { return releaseTask(reply, server) }), err
}

func releaseTask(reply *metapb.StatusReply, s *metapb.Server) views.Task {
	t := views.Task{ID: ReleaseTaskID(s.GetId()), Kind: views.TaskRelease, Title: fmt.Sprint("release chunk server ", s.GetId()), Host: s.GetMachine()}
	if s.GetState() == metapb.Server_DROPPED {
		return finishedTask(t, views.TaskSucceeded,
			fmt.Sprintf(`dropped chunk server %[1]d; to free its disk, run "pstorage disk remove %[1]d" on its host`, s.GetId()))
	}
	progress, _ := releaseProgress(reply, []uint32{s.GetId()}) // it fails only for a canceled release
	t.State, t.Left, t.Output = views.TaskRunning, s.GetMembers(), progress.String()
	return t
}

func (s serverTasks) drains(ctx context.Context) ([]views.Task, error) {
	reply, err := callHA(ctx, s.c, hapb.HAClient.Status, &hapb.StatusRequest{Events: true})
	drained := slices.DeleteFunc(slices.Clone(reply.GetNodes()), func(n *hapb.Node) bool { return !n.GetDrained() })
	return views.Map(drained, func(n *hapb.Node) views.Task { return drainTask(n, reply.GetResources()) }), err
}

func drainTask(n *hapb.Node, resources []*hapb.Resource) views.Task {
	t := views.Task{ID: DrainTaskID(n.GetId()), Kind: views.TaskDrain, Title: "drain host " + n.GetName(), Host: n.GetName(),
		State: views.TaskRunning, Left: uint64(n.GetResources())}
	down := firstDown(resources, n, map[string]bool{})
	switch {
	case t.Left > 0:
	case down == nil:
		return finishedTask(t, views.TaskSucceeded, "host "+n.GetName()+" is drained")
	case down.GetStatus() == hapb.Resource_BROKEN:
		t.Error, t.ErrorCode = errNotServed(down, n).Error(), string(Unavailable)
		return finishedTask(t, views.TaskFailed, "")
	default:
		t.Left, t.Output = 1, "resource "+down.GetName()+" is not running yet: "+cmp.Or(down.GetReason(), "it is starting")
	}
	return t
}

// finishedTask gives the present time as the end, since the cluster does not record it.
func finishedTask(t views.Task, state, output string) views.Task {
	t.State, t.Output, t.Left, t.Finished = state, output, 0, new(time.Now().UTC().Truncate(time.Second))
	return t
}
