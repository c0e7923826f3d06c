package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Task is long work that continues after a change of leader.
type Task struct {
	ID         string     `json:"id"`
	Kind       string     `json:"kind" doc:"flatten."`
	Volume     string     `json:"volume"`
	VolumeUUID string     `json:"volume_uuid"`
	State      string     `json:"state" doc:"pending, running, succeeded, failed or canceled."`
	Done       uint64     `json:"done" doc:"The progress, in the units of total."`
	Total      uint64     `json:"total"`
	Error      *Problem   `json:"error,omitempty" doc:"Why the task has failed."`
	Created    time.Time  `json:"created"`
	Finished   *time.Time `json:"finished,omitempty"`
}

func (c *caller) newTask(t views.Task) Task {
	out := Task{ID: t.ID, Kind: t.Kind, Volume: t.Volume, VolumeUUID: t.VolumeUUID, State: t.State, Done: t.Done, Total: t.Total,
		Created: t.Created, Finished: t.Finished}
	if t.Error != "" {
		out.Error = problemOf(admin.Errorf(admin.Code(t.ErrorCode), "%s", t.Error), c.scope)
	}
	return out
}

// TaskPath names a task in a URL.
type TaskPath struct {
	Task string `path:"task" doc:"An ID."`
}

func (c *caller) listTasks(ctx context.Context, in *struct{ Paging }) (*reply[Page[Task]], error) {
	all, err := c.admin.Tasks(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(t views.Task) bool { return !c.scope.holds(t.Volume) })
	return pageOf(views.Map(all, c.newTask), in.Paging, func(t Task) string { return fmt.Sprintf("%20s", t.ID) }) // IDs rise even if the date is set back
}

func (c *caller) getTask(ctx context.Context, in *struct{ TaskPath }) (*reply[Task], error) {
	t, err := c.admin.Task(ctx, in.Task)
	if err == nil && !c.scope.holds(t.Volume) {
		err = notFound("task", in.Task)
	}
	return &reply[Task]{c.newTask(t)}, missing(err, "task", in.Task)
}

func (c *caller) cancelTask(ctx context.Context, in *struct{ TaskPath }) (*reply[Task], error) {
	if _, err := c.getTask(ctx, in); err != nil {
		return nil, err
	}
	t, err := c.admin.CancelTask(ctx, in.Task)
	return &reply[Task]{c.newTask(t)}, err
}
