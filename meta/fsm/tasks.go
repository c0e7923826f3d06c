package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// # Tasks
//
// A task is the record of long work, which a client in the leader's process does. The work can be
// repeated, so the next leader's client simply begins again. A task never changes after it has
// finished. Records are deleted by their number and not by their age, so no clock matters.
const (
	// TaskFlatten is the kind of a task that makes a clone independent. Part of the format, as are
	// the limits.
	TaskFlatten = "flatten"
	// MaxUnfinishedTasks is the limit for the cluster, and MaxTasksOfToken that for one API token.
	MaxUnfinishedTasks = 256
	MaxTasksOfToken    = 64
	// MaxFinishedTasks is how many records of finished tasks are kept.
	MaxFinishedTasks = 1024
	maxTaskError     = 1024
	maxTaskWord      = 64
)

var lastTaskKey = []byte("last-task")

// TaskFinished reports whether a task has succeeded, failed or been canceled.
func TaskFinished(t *fsmpb.Task) bool { return t.State >= fsmpb.Task_SUCCEEDED }

func taskPrefix(finished bool) []byte {
	if finished {
		return []byte{1}
	}
	return []byte{0}
}

func taskKey(finished bool, id uint64) []byte { return append(taskPrefix(finished), nodeKey(id)...) }

// Task returns the task with a number.
func (v *View) Task(id uint64) (*fsmpb.Task, error) { return v.task(id) }

func (tx *txn) task(id uint64) (*fsmpb.Task, error) {
	t := &fsmpb.Task{}
	if !tx.getMessage(tx.tasks, taskKey(false, id), t) && !tx.getMessage(tx.tasks, taskKey(true, id), t) {
		return nil, fmt.Errorf("task %d: %w", id, ErrUnknownTask)
	}
	return t, nil
}

// Tasks returns all tasks or only the unfinished ones, the newest first.
func (v *View) Tasks(unfinished bool) []*fsmpb.Task {
	all := v.taskList(false)
	if !unfinished {
		all = append(all, v.taskList(true)...)
	}
	slices.SortFunc(all, func(a, b *fsmpb.Task) int { return cmp.Compare(b.Id, a.Id) })
	return all
}

// HasTasks reports whether a task is unfinished.
func (v *View) HasTasks() bool {
	first, _ := v.tasks.Cursor().First()
	return bytes.HasPrefix(first, taskPrefix(false))
}

func (tx *txn) taskList(finished bool) (all []*fsmpb.Task) {
	for _, key := range keysWith(tx.tasks, taskPrefix(finished)) {
		if t := (&fsmpb.Task{}); tx.getMessage(tx.tasks, key, t) {
			all = append(all, t)
		}
	}
	return all
}

// startTask records a task. If the same token has an unfinished one for the volume, it returns
// that.
func (tx *txn) startTask(c *fsmpb.StartTask) (*fsmpb.Task, error) {
	if c.Kind != TaskFlatten || len(c.TokenId) > APITokenIDSize || len(c.Token) > maxTaskWord {
		return nil, fmt.Errorf("task %q of token %q: %w", shorten(c.Kind), shorten(c.Token), ErrInvalid)
	}
	f, err := (&View{tx}).Lookup(c.Path)
	if err != nil {
		return nil, err
	}
	if f.UUID == nil {
		return nil, fmt.Errorf("%s is not a volume: %w", f.Path, ErrInvalid)
	}
	if have, err := tx.admitTask(c, f); have != nil || err != nil {
		return have, err
	}
	if _, err := tx.checkFlatten(f.ID, false); err != nil {
		return nil, err
	}
	t := &fsmpb.Task{Id: tx.count(lastTaskKey), Kind: c.Kind, Path: f.Path, Volume: f.UUID, TokenId: c.TokenId, Token: c.Token, Created: c.Now}
	if f.Parent == nil {
		t.State, t.Finished = fsmpb.Task_SUCCEEDED, c.Now
	}
	tx.putTask(t)
	return t, nil
}

// admitTask returns the task that a command repeats, or an error if a new task is not allowed.
func (tx *txn) admitTask(c *fsmpb.StartTask, f *File) (*fsmpb.Task, error) {
	all, ofToken := tx.taskList(false), 0
	for _, t := range all {
		sameToken, sameVolume := bytes.Equal(t.TokenId, c.TokenId), bytes.Equal(t.Volume, f.UUID)
		switch {
		case sameVolume && sameToken:
			return t, nil
		case sameVolume:
			return nil, fmt.Errorf("%s is %w by task %d", f.Path, ErrInUse, t.Id)
		case sameToken && len(c.TokenId) > 0:
			ofToken++
		}
	}
	if len(all) >= MaxUnfinishedTasks || ofToken >= MaxTasksOfToken {
		return nil, fmt.Errorf("%w (the maximum is %d, and %d for each API token)", ErrTooManyTasks, MaxUnfinishedTasks, MaxTasksOfToken)
	}
	return nil, nil
}

func (tx *txn) updateTask(c *fsmpb.UpdateTask) (*fsmpb.Task, error) {
	t, err := tx.task(c.Id)
	if err != nil || TaskFinished(t) {
		return t, err
	}
	if c.State < fsmpb.Task_RUNNING || c.State > fsmpb.Task_CANCELED || len(c.ErrorCode) > maxTaskWord {
		return nil, fmt.Errorf("task %d cannot have state %d with code %q: %w", c.Id, c.State, shorten(c.ErrorCode), ErrInvalid)
	}
	t.State, t.Error, t.ErrorCode = c.State, strings.ToValidUTF8(c.Error[:min(len(c.Error), maxTaskError)], ""), c.ErrorCode
	if c.Total > 0 {
		t.Done, t.Total = c.Done, c.Total
	}
	if f := tx.byUUID(t.Volume); f != nil {
		tx.followVolume(t, f)
	}
	if t.State == fsmpb.Task_SUCCEEDED {
		t.Done = t.Total
	}
	if TaskFinished(t) {
		t.Finished = max(c.Now, t.Created)
		tx.delete(tx.tasks, taskKey(false, t.Id))
	}
	tx.putTask(t)
	return t, nil
}

// followVolume makes a task and its volume agree. The flattening ends with the task, since it would
// prevent snapshots; and a task whose volume is independent has succeeded, even if it is canceled.
func (tx *txn) followVolume(t *fsmpb.Task, f *File) {
	t.Path = f.Path
	switch {
	case !TaskFinished(t):
	case f.Parent == nil:
		t.State, t.Error, t.ErrorCode = fsmpb.Task_SUCCEEDED, "", ""
	case f.Node.Flattening && t.State != fsmpb.Task_SUCCEEDED:
		f.Node.Flattening = false
		tx.putChild(f.ID, f.Node)
	}
}

// putTask stores a task. A task that has just finished is never the one that is deleted for it.
func (tx *txn) putTask(t *fsmpb.Task) {
	if TaskFinished(t) {
		if keys := keysWith(tx.tasks, taskPrefix(true)); len(keys) >= MaxFinishedTasks {
			tx.delete(tx.tasks, tx.taskToForget(keys[0]))
		}
	}
	tx.putMessage(tx.tasks, taskKey(TaskFinished(t), t.Id), t)
}

// taskToForget returns the key of the oldest finished task of the token that has the most, so that
// one token cannot displace the results that others are waiting for.
func (tx *txn) taskToForget(oldest []byte) []byte {
	if tx.level() < tenantLevel {
		return oldest
	}
	counts, most := map[string]int{}, 0
	for _, t := range slices.Backward(tx.taskList(true)) {
		counts[string(t.TokenId)]++
		if n := counts[string(t.TokenId)]; n >= most {
			oldest, most = taskKey(true, t.Id), n
		}
	}
	return oldest
}
