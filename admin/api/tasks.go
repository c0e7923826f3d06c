package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/internal/reason"
	"pstorage/meta/fsm"
)

// Task is long work that continues after a change of leader.
type Task struct {
	ID         string     `json:"id"`
	Kind       string     `json:"kind" doc:"flatten, backup, restore, release or drain. Scheduled work has further kinds, such as prune and mirror."`
	Volume     string     `json:"volume"`
	VolumeUUID string     `json:"volume_uuid"`
	State      string     `json:"state" doc:"pending, running, succeeded, failed or canceled."`
	Done       uint64     `json:"done" doc:"The progress, in the units of total."`
	Total      uint64     `json:"total"`
	Error      *Problem   `json:"error,omitempty" doc:"Why the task has failed."`
	Created    time.Time  `json:"created"`
	Finished   *time.Time `json:"finished,omitempty"`

	Title      string `json:"title,omitempty" doc:"A description for people."`
	Scheduled  bool   `json:"scheduled,omitempty" doc:"It comes from a schedule or a mirror, and is listed only until it has succeeded."`
	Host       string `json:"host,omitempty" doc:"The host that runs the task. Confined tokens do not get it."`
	Repository string `json:"repository,omitempty"`
	Backup     string `json:"backup,omitempty" doc:"As VOLUME@ID: the backup to restore, or the only one that the task has created."`
	Output     string `json:"output,omitempty" doc:"The warnings and the result of a backup or restore, for people."`
	Left       uint64 `json:"left,omitempty" doc:"The chunks of a release, or the resources of a drain, that have yet to move."`
}

func (c *caller) newTask(t views.Task) Task {
	out := Task{ID: t.ID, Kind: t.Kind, Volume: t.Volume, VolumeUUID: t.VolumeUUID, State: t.State, Done: t.Done, Total: t.Total,
		Created: t.Created, Finished: t.Finished, Title: t.Title, Scheduled: t.Scheduled, Repository: t.Repository, Backup: t.Backup,
		Output: t.Output, Left: t.Left}
	if !c.scope.confined() {
		out.Host = t.Host
	}
	if t.Error != "" {
		out.Error = problemOf(&admin.Error{Code: admin.Code(t.ErrorCode), Err: reason.Recorded(errors.New(t.Error))}, c.scope)
	}
	return out
}

// accepted is the response to a request that has started a task.
func (c *caller) accepted(t views.Task) *located[Task] {
	return &located[Task]{location("tasks", t.ID), c.newTask(t)}
}

// sees reports whether a task exists for the caller. Backups and mirrors concern the whole cluster.
func (c *caller) sees(t views.Task) bool {
	return !c.scope.confined() || t.Kind == fsm.TaskFlatten && c.scope.holds(t.Volume)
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
	all = slices.DeleteFunc(all, func(t views.Task) bool { return !c.sees(t) })
	return pageOf(views.Map(all, c.newTask), in.Paging, func(t Task) string { return fmt.Sprintf("%20s", t.ID) }) // IDs rise even if the date is set back
}

func (c *caller) getTask(ctx context.Context, in *struct{ TaskPath }) (*reply[Task], error) {
	t, err := c.admin.Task(ctx, in.Task)
	if err == nil && !c.sees(t) {
		err = notFound("task", in.Task)
	}
	return &reply[Task]{c.newTask(t)}, missing(err, "task", in.Task)
}

func (c *caller) cancelTask(ctx context.Context, in *struct{ TaskPath }) (*reply[Task], error) {
	found, err := c.getTask(ctx, in)
	if err == nil && found.Body.Kind != fsm.TaskFlatten {
		err = c.require(clusterAdmins, "canceling this task")
	}
	if err != nil {
		return nil, err
	}
	t, err := c.admin.CancelTask(ctx, in.Task)
	return &reply[Task]{c.newTask(t)}, err
}
