package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

const (
	// tasksAtOnce is how many tasks run at a time. The others are pending.
	tasksAtOnce = 4
	// taskInterval is how often the runner checks for new and canceled tasks.
	taskInterval = 250 * time.Millisecond
	// A task that fails for a temporary reason is retried after a pause between these.
	firstTaskPause = 2 * time.Second
	lastTaskPause  = 30 * time.Second
)

// RunTasks does the work of the cluster's tasks until the context ends. Every metadata server runs
// it. It sends no request unless due returns true, which means that the server leads and has
// unfinished tasks. Two runners do no harm, because the lease lets only one of them open a volume.
func (c *Client) RunTasks(ctx context.Context, due func() bool) {
	r := taskRunner{c: c, stops: map[uint64]context.CancelFunc{}}
	defer r.work.Wait()
	for due != nil && retry.Sleep(ctx, taskInterval) == nil {
		if !due() {
			r.follow(ctx, nil)
			continue
		}
		reply, err := readAutomation(ctx, c, metapb.AutomationClient.ListTasks, &metapb.ListTasksRequest{Unfinished: true})
		if err == nil {
			r.follow(ctx, reply.GetTasks())
		}
	}
}

// taskRunner has a goroutine for each running task. Only the goroutine of RunTasks uses stops.
type taskRunner struct {
	c     *Client
	work  sync.WaitGroup
	stops map[uint64]context.CancelFunc
}

// dueTasks returns the tasks to run, given the unfinished ones newest first. It takes the oldest
// task of each token before the second of any, so that one token cannot occupy the runner.
func dueTasks(unfinished []*metapb.Task) []*metapb.Task {
	counts, turns := map[string]int{}, map[*metapb.Task]int{}
	for _, t := range slices.Backward(unfinished) {
		counts[string(t.TokenId)]++
		turns[t] = counts[string(t.TokenId)]
	}
	due := slices.SortedFunc(slices.Values(unfinished), func(a, b *metapb.Task) int {
		return cmp.Or(cmp.Compare(turns[a], turns[b]), cmp.Compare(a.Id, b.Id))
	})
	return due[:min(len(due), tasksAtOnce)]
}

// follow runs the tasks that are due, and stops the others.
func (r *taskRunner) follow(ctx context.Context, unfinished []*metapb.Task) {
	due := dueTasks(unfinished)
	for id, stop := range r.stops {
		if !slices.ContainsFunc(due, func(t *metapb.Task) bool { return t.Id == id }) {
			stop()
			delete(r.stops, id)
		}
	}
	for _, t := range due {
		if r.stops[t.Id] == nil {
			running, stop := context.WithCancel(ctx)
			r.stops[t.Id] = stop
			r.work.Go(func() { r.run(running, t) })
		}
	}
}

// run repeats a task until the cluster has recorded that it has finished.
func (r *taskRunner) run(ctx context.Context, t *metapb.Task) {
	backoff := retry.NewBackoff(firstTaskPause, lastTaskPause)
	for finished := r.report(ctx, &metapb.UpdateTaskRequest{Id: t.Id, State: metapb.Task_RUNNING}); !finished; {
		err := r.flatten(ctx, t)
		if ctx.Err() != nil {
			return
		}
		finished = r.report(ctx, taskOutcome(t.Id, err)) || retry.Sleep(ctx, backoff.NextBackOff()) != nil
	}
}

// taskOutcome returns the state of a task after an attempt. Only a refusal is final.
func taskOutcome(id uint64, err error) *metapb.UpdateTaskRequest {
	if err == nil {
		return &metapb.UpdateTaskRequest{Id: id, State: metapb.Task_SUCCEEDED}
	}
	outcome := &metapb.UpdateTaskRequest{Id: id, State: metapb.Task_RUNNING, Error: err.Error(), ErrorCode: string(CodeOf(err))}
	if code := CodeOf(err); code == NotFound || code == Refused || code == Invalid {
		outcome.State = metapb.Task_FAILED
	}
	return outcome
}

// report updates a task, and returns whether it has finished. A later report replaces a lost one.
func (r *taskRunner) report(ctx context.Context, update *metapb.UpdateTaskRequest) (finished bool) {
	task, err := callAutomation(ctx, r.c, "tasks", metapb.AutomationClient.UpdateTask, update)
	return err == nil && task.State >= metapb.Task_SUCCEEDED
}

// flatten makes one attempt. Its precondition keeps it from starting to flatten another volume of
// the same name, or after the task was canceled. The attempt ends if another client needs the
// volume, and that client continues the copying while it has the volume open.
func (r *taskRunner) flatten(ctx context.Context, t *metapb.Task) error {
	id := views.UUIDText(t.Volume)
	before, err := r.c.VolumeByUUID(ctx, id)
	if CodeOf(err) == NotFound {
		return Errorf(NotFound, "volume %s was deleted", t.Path[1:])
	} else if err != nil {
		return err
	}
	attempt, giveWay := context.WithCancel(requestid.WithPrecondition(ctx, &metapb.Precondition{Path: NamespacePath(before.Name), Uuid: t.Volume, Task: t.Id}))
	defer giveWay()
	after, err := r.c.Flatten(attempt, before.Name, FlattenOptions{wanted: giveWay, Progress: func(p FlattenProgress) {
		r.report(attempt, &metapb.UpdateTaskRequest{Id: t.Id, State: metapb.Task_RUNNING, Done: p.Chunks, Total: p.Chunks + p.Remaining})
	}})
	switch {
	case err != nil && attempt.Err() != nil:
		return Errorf(Unavailable, "paused, because another client needs volume %s", before.Name)
	case CodeOf(err) == NotFound, err == nil && after.UUID != id:
		return Errorf(Unavailable, "volume %s was renamed or deleted", before.Name)
	}
	return err
}
