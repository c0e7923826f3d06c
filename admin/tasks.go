package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/tasks"
	"pstorage/meta/snapshots/consolidate"
)

// StartFlatten starts a task that makes a clone independent, and returns at once. The task
// continues after a change of leader. If the caller already has such a task for the volume, that
// one is returned.
func (c *Client) StartFlatten(ctx context.Context, volume string) (views.Task, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Task{}, err
	}
	request := &metapb.StartTaskRequest{Kind: fsm.TaskFlatten, Path: path}
	task, err := c.startTask(ctx, request)
	if errors.Is(err, fsm.ErrHasSnapshots) && c.requireLevel(ctx, transferLevel, "") == nil {
		if _, removable := c.flattenObstacles(ctx, path); removable || errors.Is(err, fsm.ErrMerging) {
			request.DespiteSnapshots = true
			task, err = c.startTask(ctx, request)
		}
	}
	return task, c.explainFlatten(ctx, path, err)
}

// startTask records a task for the context's token. It leaves the error to the caller to explain.
func (c *Client) startTask(ctx context.Context, request *metapb.StartTaskRequest) (_ views.Task, err error) {
	token := tokenOf(ctx)
	if request.TokenId, err = hex.DecodeString(token.ID); err != nil {
		return views.Task{}, Errorf(Invalid, "invalid token ID %q", token.ID)
	}
	request.Token = token.Name
	task, err := callAutomation(ctx, c, metapb.AutomationClient.StartTask, request)
	return views.NewTask(task), err
}

// Tasks returns the releases and drains under way, and the scheduled work that is running or due.
// The unfinished tasks and the last fsm.MaxFinishedTasks others follow, the newest first.
func (c *Client) Tasks(ctx context.Context) ([]views.Task, error) {
	reply, err := callAutomation(ctx, c, metapb.AutomationClient.ListTasks, &metapb.ListTasksRequest{})
	if err != nil {
		return []views.Task{}, c.Explain("list tasks", err)
	}
	ofServers, serversErr := serverTasks{c}.unfinished(ctx)
	scheduled, err := c.scheduledTasks(ctx)
	return append(slices.Insert(scheduled, 0, ofServers...), views.Map(reply.GetTasks(), views.NewTask)...), cmp.Or(err, serversErr)
}

// scheduledTasks returns the jobs that have no record, because the leader derives them from
// schedules, mirrors and chains of snapshots.
func (c *Client) scheduledTasks(ctx context.Context) ([]views.Task, error) {
	jobs, err := c.Jobs(ctx)
	scheduled := []views.Task{}
	for _, j := range jobs.Jobs {
		if !tasks.IsJobKind(j.Kind) {
			scheduled = append(scheduled, j.Task())
		}
	}
	return scheduled, err
}

func (c *Client) scheduledTask(ctx context.Context, id string) (views.Task, error) {
	all, err := c.scheduledTasks(ctx)
	return taskWithID(all, id, err)
}

// taskWithID finds a task in a list, which may be incomplete because of err.
func taskWithID(all []views.Task, id string, err error) (views.Task, error) {
	if i := slices.IndexFunc(all, func(t views.Task) bool { return t.ID == id }); i >= 0 {
		return all[i], nil
	}
	return views.Task{}, cmp.Or(err, errNoTask(id))
}

// Task describes a task.
func (c *Client) Task(ctx context.Context, id string) (views.Task, error) {
	if isServerTask(id) {
		return serverTasks{c}.find(ctx, id)
	}
	number, recorded := taskNumber(id)
	if !recorded {
		return c.scheduledTask(ctx, id)
	}
	reply, err := callAutomation(ctx, c, metapb.AutomationClient.ListTasks, &metapb.ListTasksRequest{Id: number})
	switch {
	case err != nil:
		return views.Task{}, c.explainTask(id, err)
	case len(reply.GetTasks()) == 0:
		return views.Task{}, errNoTask(id)
	}
	return views.NewTask(reply.Tasks[0]), nil
}

// CancelTask stops a task and returns it. A finished task stays as it is. Scheduled work cannot be
// canceled.
func (c *Client) CancelTask(ctx context.Context, id string) (views.Task, error) {
	if isServerTask(id) {
		return serverTasks{c}.cancel(ctx, id)
	}
	number, recorded := taskNumber(id)
	if !recorded {
		t, err := c.scheduledTask(ctx, id)
		advice := "change or remove its schedule or mirror instead"
		if t.Kind == consolidate.JobKind {
			advice = "lower mds.wd.recovery_rate to slow it down"
		}
		return views.Task{}, cmp.Or(err, Errorf(Refused, "cannot cancel the %s, because it would be due again at once; %s", t.Title, advice))
	}
	task, err := callAutomation(ctx, c, metapb.AutomationClient.CancelTask, &metapb.CancelTaskRequest{Id: number})
	return views.NewTask(task), c.explainTask(id, err)
}

func taskNumber(id string) (number uint64, recorded bool) {
	number, err := strconv.ParseUint(id, 10, 64)
	return number, err == nil && number != 0
}

func errNoTask(id string) error { return Errorf(NotFound, "task %s does not exist", id) }

func (c *Client) explainTask(id string, err error) error {
	if status.Code(err) == codes.NotFound {
		return errNoTask(id)
	}
	return c.Explain("task "+id, err)
}
