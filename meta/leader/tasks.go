package leader

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/services/tasks"
)

// StartTask records long work, which the dispatcher then assigns to a worker.
func (l *Leader) StartTask(ctx context.Context, in *metapb.StartTaskRequest) (*metapb.Task, error) {
	c := &fsmpb.StartTask{Kind: in.Kind, Path: in.Path, TokenId: in.TokenId, Token: in.Token, Now: unixNow(),
		Repository: in.Repository, Backup: in.Backup, Cluster: in.Cluster, DespiteSnapshots: in.DespiteSnapshots}
	t, err := propose[*fsmpb.Task](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_StartTask{StartTask: c}})
	if err != nil {
		return nil, Status(err)
	}
	l.jobs.Replan(tasks.JobKind(t.Kind))
	return taskOut(t), nil
}

// UpdateTask records the progress or the end of a task.
func (l *Leader) UpdateTask(ctx context.Context, in *metapb.UpdateTaskRequest) (*metapb.Task, error) {
	c := &fsmpb.UpdateTask{Id: in.Id, State: fsmpb.Task_State(in.State), Done: in.Done, Total: in.Total, Error: in.Error, ErrorCode: in.ErrorCode,
		Backup: in.Backup, Output: in.Output, Now: unixNow()}
	t, err := propose[*fsmpb.Task](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_UpdateTask{UpdateTask: c}})
	if err != nil {
		return nil, Status(err)
	}
	if fsm.TaskFinished(t) {
		l.jobs.Replan(tasks.JobKind(t.Kind))
	}
	if stopped := t.State == fsmpb.Task_FAILED || t.State == fsmpb.Task_CANCELED; stopped && t.Kind == fsm.TaskFlatten {
		l.wakeHolder(t.Volume)
	}
	return taskOut(t), nil
}

// CancelTask ends a task and its work, unless it has finished.
func (l *Leader) CancelTask(ctx context.Context, in *metapb.CancelTaskRequest) (*metapb.Task, error) {
	update := &metapb.UpdateTaskRequest{Id: in.Id, State: metapb.Task_CANCELED}
	if found, err := l.ListTasks(ctx, &metapb.ListTasksRequest{Id: in.Id}); err == nil && in.Id != 0 { // otherwise the update reports why
		update.Done, update.Total = found.Tasks[0].Done, found.Tasks[0].Total
	}
	return l.UpdateTask(ctx, update)
}

// wakeHolder sends the holder of a volume its current orders.
func (l *Leader) wakeHolder(volume []byte) {
	var holder []byte
	_ = l.View(func(v *fsm.View) error { // a deleted volume has no holder
		f, err := v.ByUUID(volume)
		if err == nil {
			holder = f.Node.Holder.GetId()
		}
		return err
	})
	l.snapshots.Wake(holder)
}

// ListTasks describes one task, the unfinished ones, or all.
func (l *Leader) ListTasks(_ context.Context, in *metapb.ListTasksRequest) (*metapb.ListTasksReply, error) {
	out := &metapb.ListTasksReply{}
	err := l.View(func(v *fsm.View) error {
		if in.Id != 0 {
			t, err := v.Task(in.Id)
			if err == nil {
				out.Tasks = append(out.Tasks, taskOut(t))
			}
			return err
		}
		for _, t := range v.Tasks(in.Unfinished) {
			out.Tasks = append(out.Tasks, taskOut(t))
		}
		return nil
	})
	for _, t := range out.Tasks {
		l.addProgress(t)
	}
	return out, Status(err)
}

// addProgress adds what a task's worker has reported. That stays out of the log.
func (l *Leader) addProgress(t *metapb.Task) {
	if t.State >= metapb.Task_SUCCEEDED {
		return
	}
	if job := l.jobs.Status(tasks.JobKind(t.Kind), tasks.JobKey(t.Id)); job.Running {
		if t.Host = job.Host; job.Total > 0 {
			t.Done, t.Total = uint64(job.Done), uint64(job.Total)
		}
	}
}

func taskOut(t *fsmpb.Task) *metapb.Task {
	return &metapb.Task{Id: t.Id, Kind: t.Kind, Path: t.Path, Volume: t.Volume, State: metapb.Task_State(t.State), Done: t.Done, Total: t.Total,
		Error: t.Error, ErrorCode: t.ErrorCode, TokenId: t.TokenId, Token: t.Token, CreatedUnix: t.Created, FinishedUnix: t.Finished,
		Repository: t.Repository, Backup: t.Backup, Output: t.Output, Destination: t.Destination, Cluster: t.Cluster}
}
