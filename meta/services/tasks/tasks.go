// Package tasks turns the unfinished tasks in the metadata into jobs (package jobs).
//
// Each kind of task is a kind of job, so a worker gets only the tasks that it knows. The key and
// the specification of a job are the number of its task. The worker records the outcome in the
// task, which ends the job's being due.
package tasks

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/services/jobs"
)

const (
	// MaxFlattening is how many flatten tasks run at a time in the cluster.
	MaxFlattening = 4
	// maxRetry is short, because a job fails only in order to move to another host.
	maxRetry   = 2 * time.Second
	kindPrefix = "task-"
)

// JobKind returns the kind of the jobs that run a kind of task.
func JobKind(taskKind string) string { return kindPrefix + taskKind }

// IsJobKind reports whether the jobs of a kind run tasks.
func IsJobKind(kind string) bool { return strings.HasPrefix(kind, kindPrefix) }

// JobKey returns the key of a task's job.
func JobKey(id uint64) string { return strconv.FormatUint(id, 10) }

// Register adds the kinds of tasks to a dispatcher.
func Register(d *jobs.Dispatcher) {
	for _, kind := range []string{fsm.TaskFlatten, fsm.TaskBackup, fsm.TaskRestore} {
		due := func(v *fsm.View, _ time.Time) []jobs.Job { return dueJobs(kind, v.Tasks(true)) }
		d.Add(jobs.Kind{Name: JobKind(kind), Due: due, MaxRetry: maxRetry, HasLastResort: true, Canceled: func(v *fsm.View, key string) bool {
			return !slices.ContainsFunc(due(v, time.Time{}), func(j jobs.Job) bool { return j.Key == key })
		}})
		d.Replan(JobKind(kind)) // a task that starts after the first plan need not wait for adoption
	}
}

// dueJobs returns the jobs of a kind, given the unfinished tasks newest first. It takes the oldest
// task of each token before the second of any, so that one token cannot occupy the workers.
func dueJobs(kind string, unfinished []*fsmpb.Task) (due []jobs.Job) {
	unfinished = slices.DeleteFunc(unfinished, func(t *fsmpb.Task) bool { return t.Kind != kind })
	counts, turns := map[string]int{}, map[uint64]int{}
	for _, t := range slices.Backward(unfinished) {
		counts[string(t.TokenId)]++
		turns[t.Id] = counts[string(t.TokenId)]
	}
	slices.SortFunc(unfinished, func(a, b *fsmpb.Task) int {
		return cmp.Or(cmp.Compare(turns[a.Id], turns[b.Id]), cmp.Compare(a.Id, b.Id))
	})
	if kind == fsm.TaskFlatten {
		unfinished = unfinished[:min(len(unfinished), MaxFlattening)]
	}
	for _, t := range unfinished {
		key := JobKey(t.Id)
		title := "task " + key + ": " + kind + " " + cmp.Or(strings.TrimPrefix(t.Path, "/"), "/")
		due = append(due, jobs.Job{Key: key, Title: title, Spec: []byte(key), Pool: t.Repository,
			Queue: t.Repository + "/" + cmp.Or(string(t.Volume), t.Path)})
	}
	return due
}
