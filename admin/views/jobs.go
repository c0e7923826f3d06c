package views

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"pstorage/meta/metapb"
)

// Jobs lists the background work that the leader assigns to front ends.
type Jobs struct {
	Jobs    []Job  `json:"jobs"`    // running ones first, then at most 1,000 waiting ones
	Waiting uint64 `json:"waiting"` // all jobs that are due and not running
}

// Job is a scheduled backup, a prune, or other background work.
type Job struct {
	Kind     string    `json:"kind"`
	Key      string    `json:"key"`
	Title    string    `json:"title"`
	State    string    `json:"state"`          // running, waiting or retrying
	Host     string    `json:"host,omitempty"` // that runs the job, or on which it last failed
	Done     int64     `json:"done"`
	Total    int64     `json:"total"` // 0: unknown
	Started  time.Time `json:"started,omitzero"`
	Failures uint32    `json:"failures"`
	Error    string    `json:"error,omitempty"` // of the last attempt
	Retry    time.Time `json:"retry,omitzero"`
	Due      time.Time `json:"due,omitzero"` // since when, as far as this leader knows
}

// Task returns a job as an entry of the list of tasks. Its ID is the same under every leader.
func (j Job) Task() Task {
	digest := sha256.Sum256([]byte(j.Key))
	t := Task{ID: j.Kind + "-" + hex.EncodeToString(digest[:6]), Kind: j.Kind, Title: j.Title, Scheduled: true, State: TaskPending,
		Done: uint64(j.Done), Total: uint64(j.Total), Error: j.Error, Created: cmp.Or(j.Due, j.Started)}
	if j.State == TaskRunning {
		t.State, t.Host = TaskRunning, j.Host
	}
	return t
}

// NewJobs converts the leader's reply, which may be nil.
func NewJobs(reply *metapb.ListJobsReply) Jobs {
	out := Jobs{Jobs: []Job{}, Waiting: reply.GetWaiting()}
	for _, j := range reply.GetJobs() {
		job := Job{Kind: j.Kind, Key: j.Key, Title: j.Title, State: "waiting", Host: j.Host, Done: j.Done, Total: j.Total, Failures: j.Failures, Error: j.Error,
			Due: Time(j.DueUnix)}
		if j.Running {
			job.State, job.Started = "running", time.Unix(j.StartedUnix, 0).UTC()
		} else if j.Failures > 0 {
			job.State, job.Retry = "retrying", time.Unix(j.RetryUnix, 0).UTC()
		}
		out.Jobs = append(out.Jobs, job)
	}
	return out
}
