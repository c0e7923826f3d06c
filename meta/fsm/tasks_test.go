package fsm

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/meta/fsm/fsmpb"
)

func flattenTask(path, token string) *fsmpb.StartTask {
	return &fsmpb.StartTask{Kind: TaskFlatten, Path: path, TokenId: []byte(token), Token: token, Now: 100}
}

func TestACanceledTaskStopsItsFlatteningForGood(t *testing.T) {
	b, _ := snapped(t)
	clone := b.clone(t, 1, "/c")
	id := must[*fsmpb.Task](t, b, flattenTask("/c", "a")).Id
	if again := must[*fsmpb.Task](t, b, flattenTask("/c", "a")); again.Id != id {
		t.Errorf("started again: %v", again)
	}
	b.refused(t, flattenTask("/c", "b"), ErrInUse)
	start := guarded(&fsmpb.Precondition{Path: "/c", Task: id}, &fsmpb.Flatten{File: clone.ID})
	mustDo(t, b, start)
	running := must[*fsmpb.Task](t, b, &fsmpb.UpdateTask{Id: id, State: fsmpb.Task_RUNNING, Done: 1, Total: 4, Error: "x" + strings.Repeat("é", maxTaskError)})
	if len(running.Error) != maxTaskError-1 || len(b.flattening(t)) != 1 {
		t.Errorf("running: %v", running)
	}
	mustDo(t, b, &fsmpb.UpdateTask{Id: id, State: fsmpb.Task_CANCELED, Now: 1}) // the date was set back
	b.refused(t, start, ErrPrecondition)
	got := must[*fsmpb.Task](t, b, &fsmpb.UpdateTask{Id: id, State: fsmpb.Task_RUNNING, Done: 2, Total: 4})
	if got.State != fsmpb.Task_CANCELED || got.Done != 1 || got.Finished != got.Created || len(b.flattening(t)) != 0 {
		t.Errorf("after a late report: %v", got)
	}
}

func TestATaskWhoseWorkIsDoneHasSucceeded(t *testing.T) {
	b, _ := snapped(t)
	clone := b.clone(t, 1, "/c")
	id := must[*fsmpb.Task](t, b, flattenTask("/c", "")).Id
	b.open(t, clone)
	mustDo(t, b, &fsmpb.Flatten{File: clone.ID})
	mustDo(t, b, &fsmpb.Flattened{File: clone.ID, Epoch: 1, Client: alice})
	for _, c := range []any{&fsmpb.UpdateTask{Id: id, State: fsmpb.Task_CANCELED}, flattenTask("/c", "")} {
		if got := must[*fsmpb.Task](t, b, c); got.State != fsmpb.Task_SUCCEEDED {
			t.Errorf("%v: %v", c, got)
		}
	}
}

func TestATaskThatCannotRunIsRefused(t *testing.T) {
	b, _ := snapped(t)
	clone := b.clone(t, 1, "/c")
	b.open(t, clone)
	b.snap(t, b.look(t, clone.ID), 9)
	b.refused(t, flattenTask("/c", ""), ErrHasSnapshots)
	b.refused(t, flattenTask("/missing", ""), ErrNotFound)
	b.refused(t, flattenTask("/", ""), ErrInvalid)
	b.refused(t, &fsmpb.StartTask{Kind: "other", Path: "/v"}, ErrInvalid)
	b.refused(t, &fsmpb.UpdateTask{Id: 7, State: fsmpb.Task_RUNNING}, ErrUnknownTask)
}

func TestTasksAreBounded(t *testing.T) {
	b, _ := snapped(t)
	var commands []any
	for i := range MaxUnfinishedTasks + 1 {
		commands = append(commands, &fsmpb.CloneNode{Snapshot: snapID(1), Path: fmt.Sprint("/c", i)})
	}
	for i := range MaxUnfinishedTasks - 1 {
		commands = append(commands, flattenTask(fmt.Sprint("/c", i), fmt.Sprint(i/MaxTasksOfToken)))
	}
	b.batch(commands...)
	last := fmt.Sprint("/c", MaxUnfinishedTasks-1)
	b.refused(t, flattenTask(last, "0"), ErrTooManyTasks)
	mustDo(t, b, flattenTask(last, "new"))
	b.refused(t, flattenTask(fmt.Sprint("/c", MaxUnfinishedTasks), "new"), ErrTooManyTasks)

	err := b.change(func(tx *txn) {
		for range MaxFinishedTasks {
			tx.putTask(&fsmpb.Task{Id: tx.count(lastTaskKey), State: fsmpb.Task_FAILED})
		}
	})
	mustDo(t, b, &fsmpb.UpdateTask{Id: 1, State: fsmpb.Task_FAILED})
	b.inspect(t, func(v *View) {
		_, gone := v.Task(MaxUnfinishedTasks + 1)
		if _, kept := v.Task(1); err != nil || kept != nil || gone == nil || len(v.Tasks(false)) != MaxUnfinishedTasks-1+MaxFinishedTasks {
			t.Errorf("%v; the last to finish: %v; the oldest: %v; %d tasks", err, kept, gone, len(v.Tasks(false)))
		}
	})
}
