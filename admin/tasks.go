package admin

import (
	"context"
	"encoding/hex"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// StartFlatten starts a task that makes a clone independent, and returns at once. The task
// continues after a change of leader. If the caller already has such a task for the volume, that
// one is returned.
func (c *Client) StartFlatten(ctx context.Context, volume string) (views.Task, error) {
	path, err := volumePath(volume)
	if err != nil {
		return views.Task{}, err
	}
	token := tokenOf(ctx)
	id, err := hex.DecodeString(token.ID)
	if err != nil {
		return views.Task{}, Errorf(Invalid, "invalid token ID %q", token.ID)
	}
	task, err := callAutomation(ctx, c, "tasks", metapb.AutomationClient.StartTask,
		&metapb.StartTaskRequest{Kind: fsm.TaskFlatten, Path: path, TokenId: id, Token: token.Name})
	return views.NewTask(task), c.explainFlatten(ctx, path, err)
}

// Tasks returns the unfinished tasks and the last fsm.MaxFinishedTasks others, the newest first.
func (c *Client) Tasks(ctx context.Context) ([]views.Task, error) {
	reply, err := readAutomation(ctx, c, metapb.AutomationClient.ListTasks, &metapb.ListTasksRequest{})
	return append([]views.Task{}, views.Map(reply.GetTasks(), views.NewTask)...), c.Explain("list tasks", err)
}

// Task describes a task.
func (c *Client) Task(ctx context.Context, id string) (views.Task, error) {
	number, err := taskNumber(id)
	if err != nil {
		return views.Task{}, err
	}
	reply, err := readAutomation(ctx, c, metapb.AutomationClient.ListTasks, &metapb.ListTasksRequest{Id: number})
	switch {
	case err != nil:
		return views.Task{}, c.explainTask(id, err)
	case len(reply.GetTasks()) == 0:
		return views.Task{}, errNoTask(id)
	}
	return views.NewTask(reply.Tasks[0]), nil
}

// CancelTask stops a task and returns it. A finished task stays as it is.
func (c *Client) CancelTask(ctx context.Context, id string) (views.Task, error) {
	number, err := taskNumber(id)
	if err != nil {
		return views.Task{}, err
	}
	task, err := callAutomation(ctx, c, "tasks", metapb.AutomationClient.CancelTask, &metapb.CancelTaskRequest{Id: number})
	return views.NewTask(task), c.explainTask(id, err)
}

func taskNumber(id string) (uint64, error) {
	number, err := strconv.ParseUint(id, 10, 64)
	if err != nil || number == 0 {
		return 0, errNoTask(id)
	}
	return number, nil
}

func errNoTask(id string) error { return Errorf(NotFound, "task %s does not exist", id) }

func (c *Client) explainTask(id string, err error) error {
	if status.Code(err) == codes.NotFound {
		return errNoTask(id)
	}
	return c.Explain("task "+id, err)
}
