package admin

import (
	"context"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
	"pstorage/meta/services/jobs/worker"
	"pstorage/meta/services/tasks"
)

const (
	// transferSlots is how many backup tasks a host runs at once, and how many restore tasks.
	transferSlots = 2
	// flattenTimeout is long, because a flattening reports only whole chunks.
	flattenTimeout = time.Hour
	// A task that fails for a temporary reason is retried after a pause between these.
	firstTaskPause = 2 * time.Second
	lastTaskPause  = 30 * time.Second
	// maxUnexplained is how many attempts at a backup or restore may fail without a known cause.
	maxUnexplained = 3
)

// TaskHandlers returns the handlers for the jobs that run tasks, for RunJobs.
func (c *Client) TaskHandlers() map[string]worker.Handler { return taskWorker{c: c}.handlers() }

// RunTasks is a worker of last resort: until the context ends, it runs the tasks that no front end
// can run. Every metadata server calls it. While it has no task, it sends no request unless due
// returns true, which means that the server leads and has unfinished tasks.
func (c *Client) RunTasks(ctx context.Context, due func() bool) {
	if due == nil {
		return
	}
	host, _ := os.Hostname() // it is only shown
	poll := func(ctx context.Context, request *metapb.PollRequest) (*metapb.PollReply, error) {
		if len(request.Jobs) == 0 && !request.Leaving && !due() {
			return &metapb.PollReply{}, nil
		}
		request.LastResort = true
		return c.pollJobs(ctx, request)
	}
	worker.Run(ctx, worker.Config{Host: host + " (mdsd)", Handlers: taskWorker{c: c, lastResort: true}.handlers(), Poll: poll, Logger: c.config.Logger})
}

// taskWorker does the work of tasks and records their outcomes. Two workers on one task do no harm:
// the lease lets only one of them open a volume, and a second backup is merely redundant.
type taskWorker struct {
	c          *Client
	lastResort bool
}

// taskAttempt is one attempt at a task.
type taskAttempt struct {
	c        *Client
	task     *metapb.Task
	progress func(done, total int64)
	outcome  *metapb.UpdateTaskRequest // the work may add its result

	done, total atomic.Int64
}

// taskWork does the work of one kind of task.
type taskWork func(*taskAttempt, context.Context) error

func (w taskWorker) handlers() map[string]worker.Handler {
	handler := func(slots int, timeout time.Duration, work taskWork) worker.Handler {
		return worker.Handler{Slots: slots, Timeout: timeout, Run: func(ctx context.Context, spec []byte, progress func(done, total int64)) error {
			id, err := strconv.ParseUint(string(spec), 10, 64)
			if err != nil {
				return err
			}
			return w.run(ctx, id, work, progress)
		}}
	}
	return map[string]worker.Handler{
		tasks.JobKind(fsm.TaskFlatten): handler(tasks.MaxFlattening, flattenTimeout, (*taskAttempt).flatten),
		tasks.JobKind(fsm.TaskBackup):  handler(transferSlots, BackupTimeout, (*taskAttempt).backUp),
		tasks.JobKind(fsm.TaskRestore): handler(transferSlots, BackupTimeout, (*taskAttempt).restore),
	}
}

// run repeats a task until the cluster has recorded that it has finished. It fails if another host
// should try instead.
func (w taskWorker) run(ctx context.Context, id uint64, work taskWork, progress func(done, total int64)) error {
	backoff, unexplained := retry.NewBackoff(firstTaskPause, lastTaskPause), 0
	for {
		task, err := w.record(ctx, &metapb.UpdateTaskRequest{Id: id, State: metapb.Task_RUNNING})
		if task == nil {
			return err
		}
		a := &taskAttempt{c: w.c, task: task, progress: progress, outcome: &metapb.UpdateTaskRequest{Id: id, State: metapb.Task_SUCCEEDED}}
		failure := work(a, ctx)
		a.outcome.Done, a.outcome.Total = uint64(a.done.Load()), uint64(a.total.Load())
		if ctx.Err() != nil && failure != nil || worker.IsDeclined(failure) {
			return failure
		}
		if CodeOf(failure) == Failed && task.Kind != fsm.TaskFlatten { // a flattening also waits for free space
			unexplained++
		}
		elsewhere := isRepositoryFailure(failure) && !w.lastResort
		if failure != nil {
			a.fail(failure, !elsewhere && (isFinal(failure) || unexplained >= maxUnexplained))
		}
		switch task, err = w.record(ctx, a.outcome); {
		case task == nil:
			return err
		case elsewhere:
			return failure
		}
		if err := retry.Sleep(ctx, backoff.NextBackOff()); err != nil {
			return err
		}
	}
}

// record updates a task, and returns nil if it has finished or the context has ended. It waits for
// a leader, because the work would be repeated if its outcome were lost.
func (w taskWorker) record(ctx context.Context, update *metapb.UpdateTaskRequest) (*metapb.Task, error) {
	for {
		task, err := callAutomation(ctx, w.c, metapb.AutomationClient.UpdateTask, update)
		switch code := status.Code(err); {
		case task.GetState() >= metapb.Task_SUCCEEDED || code == codes.NotFound:
			return nil, nil
		case err == nil:
			return task, nil
		case code == codes.InvalidArgument || code == codes.PermissionDenied:
			return nil, w.c.Explain("update the task", err)
		}
		if err := retry.Sleep(ctx, firstTaskPause); err != nil {
			return nil, err
		}
	}
}

// isFinal reports whether another attempt would fail in the same way.
func isFinal(err error) bool {
	code := CodeOf(err)
	return code == NotFound || code == Refused || code == Invalid || code == Exists || code == Damaged
}

func (a *taskAttempt) fail(err error, final bool) {
	a.outcome.State, a.outcome.Error, a.outcome.ErrorCode = metapb.Task_RUNNING, errorText(err), string(CodeOf(err))
	if final {
		a.outcome.State = metapb.Task_FAILED
	}
}

// report passes on the progress, and keeps it for the outcome.
func (a *taskAttempt) report(done, total int64) {
	a.done.Store(done)
	a.total.Store(total)
	a.progress(done, total)
}

// volume finds the task's volume, whatever its name is now.
func (a *taskAttempt) volume(ctx context.Context) (views.Volume, error) {
	v, err := a.c.VolumeByUUID(ctx, views.UUIDText(a.task.Volume))
	if CodeOf(err) == NotFound {
		err = Errorf(NotFound, "volume %s was deleted", a.task.Path[1:])
	}
	return v, err
}

// flatten has a precondition that keeps it from starting to flatten another volume of the same
// name, or after the task was canceled. The attempt ends if another client needs the volume, and
// that client continues the copying while it has the volume open.
func (a *taskAttempt) flatten(ctx context.Context) error {
	before, err := a.volume(ctx)
	if err != nil {
		return err
	}
	condition := &metapb.Precondition{Path: NamespacePath(before.Name), Uuid: a.task.Volume, Task: a.task.Id}
	attempt, giveWay := context.WithCancel(requestid.WithPrecondition(ctx, condition))
	defer giveWay()
	after, err := a.c.Flatten(attempt, before.Name, FlattenOptions{wanted: giveWay, Progress: func(p FlattenProgress) {
		a.report(int64(p.Chunks), int64(p.Chunks+p.Remaining))
	}})
	switch {
	case err != nil && attempt.Err() != nil:
		return Errorf(Unavailable, "paused, because another client needs volume %s", before.Name)
	case CodeOf(err) == NotFound, err == nil && after.UUID != before.UUID:
		return Errorf(Unavailable, "volume %s was renamed or deleted", before.Name)
	}
	return err
}
