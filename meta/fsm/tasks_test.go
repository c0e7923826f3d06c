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
			taskTable{tx}.put(&fsmpb.Task{Id: tx.count(lastTaskKey), State: fsmpb.Task_FAILED})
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

func TestBackupTasksLeaveTheirVolumesAlone(t *testing.T) {
	b, _ := snapped(t)
	clone := b.clone(t, 1, "/c")
	b.open(t, clone)
	mustDo(t, b, &fsmpb.Flatten{File: clone.ID})
	for _, path := range []string{"/c", "/v", "/"} {
		start := &fsmpb.StartTask{Kind: TaskBackup, Path: path, Repository: "nas"}
		first, second := must[*fsmpb.Task](t, b, start), must[*fsmpb.Task](t, b, start)
		canceled := must[*fsmpb.Task](t, b, &fsmpb.UpdateTask{Id: first.Id, State: fsmpb.Task_CANCELED})
		if first.Id == second.Id || TaskFinished(second) || canceled.State != fsmpb.Task_CANCELED || len(b.flattening(t)) != 1 {
			t.Errorf("%s: %v, then %v", path, canceled, second)
		}
	}
	if task := must[*fsmpb.Task](t, b, flattenTask("/c", "")); task.Kind != TaskFlatten {
		t.Errorf("a flattening has become %v", task)
	}
	b.refused(t, &fsmpb.StartTask{Kind: TaskBackup, Path: "/missing", Repository: "nas"}, ErrNotFound)
	b.refused(t, &fsmpb.StartTask{Kind: TaskBackup, Path: "/v"}, ErrInvalid) // a server of level 12 would refuse it too
}

func TestOneRestoreTaskHasADestination(t *testing.T) {
	b, _ := snapped(t)
	restore := func(path, backup string) *fsmpb.StartTask {
		return &fsmpb.StartTask{Kind: TaskRestore, Path: path, Repository: "nas", Backup: backup}
	}
	id := must[*fsmpb.Task](t, b, restore("/new", "v@1")).Id
	if again := must[*fsmpb.Task](t, b, restore("/new", "v@1")); again.Id != id {
		t.Errorf("started again: %v", again)
	}
	b.refused(t, restore("/new", "v@2"), ErrInUse)
	b.refused(t, restore("/v", "v@1"), ErrExists)
	b.refused(t, restore("/other", ""), ErrInvalid)
	b.refused(t, restore("other", "v@1"), ErrInvalid)
	b.clone(t, 1, "/new")
	if done := must[*fsmpb.Task](t, b, &fsmpb.UpdateTask{Id: id, State: fsmpb.Task_SUCCEEDED, Backup: "v@3"}); len(done.Volume) == 0 || done.Backup != "v@1" {
		t.Errorf("finished: %v", done)
	}
	if level := LevelOf(&fsmpb.Command{Command: &fsmpb.Command_StartTask{StartTask: restore("/new", "v@1")}}); level != numberedLevel {
		t.Errorf("level %d", level)
	}
}
