package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// # Tasks
//
// A task is the record of long work that a user has requested. The leader assigns it to a worker
// (package jobs). The work can be repeated, so another worker simply begins again. A task never
// changes after it has finished. Records are deleted by their number and not by their age, so no
// clock matters.
const (
	// TaskFlatten is the kind of a task that makes a clone independent. Part of the format, as are
	// the limits.
	TaskFlatten = "flatten"
	// TaskBackup backs up a volume or directory to a registered repository.
	TaskBackup = "backup"
	// TaskRestore restores a backup from a registered repository.
	TaskRestore = "restore"
	// MaxUnfinishedTasks is the limit for the cluster, and MaxTasksOfToken that for one API token.
	MaxUnfinishedTasks = 256
	MaxTasksOfToken    = 64
	// MaxFinishedTasks is how many records of finished tasks are kept.
	MaxFinishedTasks = 1024
	maxTaskError     = 1024
	maxTaskWord      = 64
	maxTaskBackup    = MaxPath + 1 + maxTaskWord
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
func (v *View) Task(id uint64) (*fsmpb.Task, error) { return taskTable{v.txn}.get(id) }

// taskTable has the tasks, in the bucket "tasks".
type taskTable struct{ tx *txn }

func (tasks taskTable) get(id uint64) (*fsmpb.Task, error) {
	t := &fsmpb.Task{}
	if !tasks.tx.getMessage(tasks.tx.tasks, taskKey(false, id), t) && !tasks.tx.getMessage(tasks.tx.tasks, taskKey(true, id), t) {
		return nil, fmt.Errorf("task %d: %w", id, ErrUnknownTask)
	}
	return t, nil
}

// Tasks returns all tasks or only the unfinished ones, the newest first.
func (v *View) Tasks(unfinished bool) []*fsmpb.Task {
	all := taskTable{v.txn}.list(false)
	if !unfinished {
		all = append(all, taskTable{v.txn}.list(true)...)
	}
	slices.SortFunc(all, func(a, b *fsmpb.Task) int { return cmp.Compare(b.Id, a.Id) })
	return all
}

// HasTasks reports whether a task is unfinished.
func (v *View) HasTasks() bool {
	first, _ := v.tasks.Cursor().First()
	return bytes.HasPrefix(first, taskPrefix(false))
}

func (tasks taskTable) list(finished bool) (all []*fsmpb.Task) {
	for _, key := range keysWith(tasks.tx.tasks, taskPrefix(finished)) {
		if t := (&fsmpb.Task{}); tasks.tx.getMessage(tasks.tx.tasks, key, t) {
			all = append(all, t)
		}
	}
	return all
}

// start records a task, or returns the unfinished one that the command repeats.
func (tasks taskTable) start(c *fsmpb.StartTask) (*fsmpb.Task, error) {
	if !isValidTask(c) {
		return nil, fmt.Errorf("task %q of token %q: %w", shorten(c.Kind), shorten(c.Token), ErrInvalid)
	}
	t := &fsmpb.Task{Kind: c.Kind, TokenId: c.TokenId, Token: c.Token, Created: c.Now, Repository: c.Repository, Backup: c.Backup, Cluster: c.Cluster}
	f, err := (&View{tasks.tx}).Lookup(c.Path)
	switch {
	case c.Kind == TaskRestore && (err == nil || errors.Is(err, ErrNotFound)):
		t.Path, t.Destination = c.Path, c.Path
	case err != nil:
		return nil, err
	case c.Kind == TaskFlatten && f.UUID == nil:
		return nil, fmt.Errorf("%s is not a volume: %w", f.Path, ErrInvalid)
	default:
		t.Path, t.Volume = f.Path, f.UUID
	}
	if have, err := tasks.admit(t); have != nil || err != nil {
		return have, err
	}
	if err := tasks.checkSubject(c, f); err != nil {
		return nil, err
	}
	if t.Id = tasks.tx.count(lastTaskKey); c.Kind == TaskFlatten && f.Parent == nil {
		t.State, t.Finished = fsmpb.Task_SUCCEEDED, c.Now
	}
	tasks.put(t)
	return t, nil
}

// isValidTask checks the form of a command. The kinds other than TaskFlatten need a repository,
// and so the metadata level that has that field.
func isValidTask(c *fsmpb.StartTask) bool {
	if len(c.TokenId) > APITokenIDSize || len(c.Token) > maxTaskWord || max(len(c.Repository), len(c.Cluster)) > MaxName || len(c.Backup) > maxTaskBackup {
		return false
	}
	switch c.Kind {
	case TaskFlatten:
		return c.Repository == "" && c.Backup == ""
	case TaskBackup:
		return c.Repository != "" && c.Backup == ""
	case TaskRestore:
		return c.Repository != "" && c.Backup != "" && len(c.Path) <= MaxPath
	}
	return false
}

// checkSubject refuses a task that would fail because of the file at its path, which may be nil for
// a restore.
func (tasks taskTable) checkSubject(c *fsmpb.StartTask, f *File) error {
	switch c.Kind {
	case TaskFlatten:
		if _, err := tasks.tx.checkFlatten(f.ID, false); !c.DespiteSnapshots || !errors.Is(err, ErrHasSnapshots) {
			return err
		}
	case TaskRestore:
		if f != nil && f.UUID != nil && f.Node.Incoming == nil { // an incomplete restore is resumed
			return fmt.Errorf("%s: %w", f.Path, ErrExists)
		}
	}
	return nil
}

// admit returns the task that a new one repeats, or an error if the new one is not allowed.
func (tasks taskTable) admit(next *fsmpb.Task) (*fsmpb.Task, error) {
	all, ofToken := tasks.list(false), 0
	for _, t := range all {
		sameToken := bytes.Equal(t.TokenId, next.TokenId)
		sameSource := t.Repository == next.Repository && t.Backup == next.Backup && t.Cluster == next.Cluster
		switch conflict := tasksConflict(t, next); {
		case conflict && sameToken && sameSource:
			return t, nil
		case conflict:
			return nil, fmt.Errorf("%s is %w by task %d", next.Path, ErrInUse, t.Id)
		case sameToken && len(next.TokenId) > 0:
			ofToken++
		}
	}
	if len(all) >= MaxUnfinishedTasks || ofToken >= MaxTasksOfToken {
		return nil, fmt.Errorf("%w (the maximum is %d, and %d for each API token)", ErrTooManyTasks, MaxUnfinishedTasks, MaxTasksOfToken)
	}
	return nil, nil
}

// tasksConflict reports whether two tasks would write the same volume. A backup never stands in
// for a later one, because it may lack the writes in between.
func tasksConflict(a, b *fsmpb.Task) bool {
	switch {
	case a.Kind != b.Kind || a.Kind == TaskBackup:
		return false
	case a.Kind == TaskRestore:
		return a.Path == b.Path
	}
	return bytes.Equal(a.Volume, b.Volume)
}

func taskText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxTaskError)], "")
}

func (tasks taskTable) update(c *fsmpb.UpdateTask) (*fsmpb.Task, error) {
	t, err := tasks.get(c.Id)
	if err != nil || TaskFinished(t) {
		return t, err
	}
	if c.State < fsmpb.Task_RUNNING || c.State > fsmpb.Task_CANCELED || len(c.ErrorCode) > maxTaskWord || len(c.Backup) > maxTaskBackup {
		return nil, fmt.Errorf("task %d cannot have state %d with code %q: %w", c.Id, c.State, shorten(c.ErrorCode), ErrInvalid)
	}
	t.State, t.Error, t.ErrorCode = c.State, taskText(c.Error), c.ErrorCode
	t.Backup, t.Output = cmp.Or(t.Backup, c.Backup), taskText(c.Output)
	if c.Total > 0 {
		t.Done, t.Total = c.Done, c.Total
	}
	if t.Kind == TaskRestore && t.State == fsmpb.Task_SUCCEEDED {
		if f, err := (&View{tasks.tx}).Lookup(t.Path); err == nil {
			t.Volume = f.UUID
		}
	}
	if len(t.Volume) > 0 {
		tasks.followVolume(t, tasks.tx.byUUID(t.Volume))
	}
	if t.State == fsmpb.Task_SUCCEEDED {
		t.Done = t.Total
	}
	if TaskFinished(t) {
		t.Finished = max(c.Now, t.Created)
		tasks.tx.delete(tasks.tx.tasks, taskKey(false, t.Id))
	}
	tasks.put(t)
	return t, nil
}

// followVolume makes a task and its volume agree. The flattening ends with the task, since it would
// prevent snapshots; and a task whose volume is independent has succeeded, even if it is canceled.
func (tasks taskTable) followVolume(t *fsmpb.Task, f *File) {
	if f == nil {
		return
	}
	t.Path = f.Path
	switch {
	case t.Kind != TaskFlatten || !TaskFinished(t):
	case f.Parent == nil:
		t.State, t.Error, t.ErrorCode = fsmpb.Task_SUCCEEDED, "", ""
	case f.Node.Flattening && t.State != fsmpb.Task_SUCCEEDED:
		f.Node.Flattening = false
		tasks.tx.putChild(f.ID, f.Node)
	}
}

// put stores a task. A task that has just finished is never the one that is deleted for it.
func (tasks taskTable) put(t *fsmpb.Task) {
	if TaskFinished(t) {
		if keys := keysWith(tasks.tx.tasks, taskPrefix(true)); len(keys) >= MaxFinishedTasks {
			tasks.tx.delete(tasks.tx.tasks, tasks.toForget(keys[0]))
		}
	}
	tasks.tx.putMessage(tasks.tx.tasks, taskKey(TaskFinished(t), t.Id), t)
}

// toForget returns the key of the oldest finished task of the token that has the most, so that one
// token cannot displace the results that others are waiting for.
func (tasks taskTable) toForget(oldest []byte) []byte {
	if tasks.tx.level() < tenantLevel {
		return oldest
	}
	counts, most := map[string]int{}, 0
	for _, t := range slices.Backward(tasks.list(true)) {
		counts[string(t.TokenId)]++
		if n := counts[string(t.TokenId)]; n >= most {
			oldest, most = taskKey(true, t.Id), n
		}
	}
	return oldest
}

func (tasks taskTable) move(move func(path string) (string, bool)) {
	for _, t := range slices.Concat(tasks.list(false), tasks.list(true)) {
		if now, moved := move(t.Path); moved {
			t.Path = now
			tasks.tx.putMessage(tasks.tx.tasks, taskKey(TaskFinished(t), t.Id), t)
		}
	}
}
