// Package jobs assigns all background work to workers in the front ends: tasks, scheduled backups,
// prunes, mirror transfers and merges of levels.
//
// # DESIGN
//
// The dispatcher stores nothing. Each Kind derives the jobs that are due from the metadata, and a
// job records its own success there, which ends its being due. Workers (package worker) poll the
// leader and report all of their jobs each time, so a new leader adopts the running jobs within
// one heartbeat. It delays the jobs that were already due until the workers have had time for that.
//
// A job normally runs on one worker at a time. A worker that is cut off from the leader continues,
// however, while its job is given to another. Jobs must therefore be safe to run concurrently and
// repeatedly.
//
// A job that waits for an unresponsive repository must not delay the jobs of others. Pools
// therefore take turns, and a job without progress soon stops counting against the slots of other
// pools. Its worker enforces its deadline.
//
// Only some hosts may reach a pool. The others decline its jobs, which then go to the next host at
// once and without a failure. Only when all have declined does one of them fail.
//
// A worker of last resort gets a job only if the other workers cannot run it. The leader has one
// for tasks, so that they also work in a cluster without a suitable front end.
//
// The goroutine of Run calls the functions of each Kind, so that no request waits for them. They
// run without Dispatcher.mu and may call Status. Nothing blocks under Dispatcher.mu.
package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// planInterval is the minimum time between two calls of a Kind's Due. The interval grows so that
	// they take at most one part in planShare of the time.
	planInterval = 2 * time.Second
	planShare    = 20
	tick         = 500 * time.Millisecond
	// adoptionDelay is how long a new leader waits for workers to report their jobs.
	adoptionDelay = 10 * time.Second
	// WorkerTimeout is the silence after which a worker's jobs are given to others.
	WorkerTimeout = 30 * time.Second
	// The delay before a failed job is retried doubles from firstRetry to maxRetry.
	firstRetry = 10 * time.Second
	maxRetry   = 15 * time.Minute
	// otherHostTimeout is how long a job waits for a host on which it is more likely to succeed.
	otherHostTimeout = time.Minute
	// lastResortDelay is how long a new leader waits for a better worker to poll.
	lastResortDelay = 3 * time.Second
	// lastResortHosts is on how many hosts a job fails before a worker of last resort gets it.
	lastResortHosts = 3
	// quietTimeout is the time without progress after which a job takes a slot only from its pool.
	quietTimeout = 15 * time.Second
	// maxListed bounds the waiting jobs in a list.
	maxListed = 1000
)

// Job is work that is due.
type Job struct {
	// Key identifies the job within its kind, across attempts and leaders. It has at most 200 bytes.
	Key string
	// Title describes the job to administrators.
	Title string
	// Spec is passed to the worker's handler. It must not contain secrets.
	Spec []byte
	// Queue, if not empty, makes the jobs of a kind that share it run one at a time.
	Queue string
	// Pool names what the job depends on outside the cluster, such as a repository. It may be empty.
	Pool string
}

// Kind is a source of jobs.
type Kind struct {
	Name string
	// Due returns the jobs that should run, the most urgent first.
	Due func(v *fsm.View, now time.Time) []Job
	// Canceled, if not nil, reports whether a running job must stop. A job is not stopped merely
	// because it is no longer due, since it may have work left after recording its success.
	Canceled func(v *fsm.View, key string) bool
	// MaxRetry, if not 0, is a shorter limit for the delay before a failed job is retried.
	MaxRetry time.Duration
	// HasLastResort means that the leader runs a job if no front end can. The lack of workers is
	// then not a condition.
	HasLastResort bool
}

// Status is what the present leader knows about a job.
type Status struct {
	Running     bool
	Host        string // that runs the job, or on which it last failed
	Done, Total int64
	Failures    int    // consecutive ones
	Error       string // of the last failure
}

// Dispatcher assigns jobs during one leader's term.
type Dispatcher struct {
	view  func(func(*fsm.View) error) error
	began time.Time
	wake  chan struct{} // capacity 1

	mu      sync.Mutex
	kinds   []*plan
	jobs    map[jobID]*attempts
	local   map[jobID]*localJob
	workers map[string]*workerState
}

type jobID struct{ kind, key string }

// plan is the last answer of a Kind.
type plan struct {
	Kind
	due       []Job
	entries   map[string]entry // by key; has all due jobs
	stale     atomic.Bool      // Replan was called
	asked     time.Time        // when the call of Due began
	expires   time.Time
	notBefore time.Time // an earlier leader may have assigned the jobs
	turn      uint64
	turns     map[string]uint64 // when each pool last got a slot
	pools     map[string]poolHosts
}

// entry is what a plan knows about a due job.
type entry struct {
	queue, pool string
	since       int64 // when it became due, in Unix seconds
}

// attempts is the state of a job that has been assigned or adopted.
type attempts struct {
	Status
	title    string
	worker   *workerState // nil unless it is running
	canceled bool
	outdated bool // the running attempt began before RetryNow
	started  time.Time
	ended    time.Time
	retryAt  time.Time
	maxRetry time.Duration   // of its kind
	failedOn []string        // hosts
	declined map[string]bool // by host, since the last failure

	pool     string
	advanced time.Time // when Done last changed
	stall    string    // what the worker reports while the running attempt makes no progress
	timedOut *Status   // of a stalled attempt that has failed, until another one gets further
}

// New returns a dispatcher that reads the metadata through view.
func New(view func(func(*fsm.View) error) error) *Dispatcher {
	return &Dispatcher{view: view, began: time.Now(), wake: make(chan struct{}, 1), jobs: map[jobID]*attempts{},
		local: map[jobID]*localJob{}, workers: map[string]*workerState{}}
}

// Add registers a kind of job.
func (d *Dispatcher) Add(k Kind) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.kinds = append(d.kinds, &plan{Kind: k, turns: map[string]uint64{}, pools: map[string]poolHosts{}})
}

// Status returns the zero value for a job that has not been attempted.
func (d *Dispatcher) Status(kind, key string) Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.jobs[jobID{kind, key}]; a != nil {
		return a.Status
	}
	return Status{}
}

// RetryNow ends the delay of all failed jobs of a kind, because an administrator has changed
// something that may let them succeed. If a running job fails, it is not delayed either.
func (d *Dispatcher) RetryNow(kind string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, a := range d.jobs {
		if id.kind != kind {
			continue
		}
		if a.outdated = a.Running; time.Now().Before(a.retryAt) {
			a.retryAt = time.Now()
		}
	}
}

// Replan has the jobs of a kind found again at once, because a user is waiting for a change.
func (d *Dispatcher) Replan(kind string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.kinds {
		if p.Name == kind {
			p.stale.Store(true)
		}
	}
	retry.Wake(d.wake)
}

// Run keeps the plans up to date until the context ends.
func (d *Dispatcher) Run(ctx context.Context) {
	retry.Every(ctx.Done(), tick, d.wake, func() {
		_ = d.view(func(v *fsm.View) error { d.refresh(v); return nil }) // if that fails, this leader is ending
	})
}

// refresh renews the plans that have expired, and drops silent workers.
func (d *Dispatcher) refresh(v *fsm.View) {
	d.mu.Lock()
	d.dropSilentWorkers()
	kinds := slices.Clone(d.kinds)
	d.mu.Unlock()
	for _, p := range kinds {
		if now := time.Now(); p.stale.Swap(false) || !now.Before(p.expires) {
			due := p.Due(v, now)
			d.replan(p, due, d.canceled(v, p), now)
		}
	}
}

// canceled returns the running jobs of a kind that must stop.
func (d *Dispatcher) canceled(v *fsm.View, p *plan) (keys []string) {
	if p.Canceled == nil {
		return nil
	}
	d.mu.Lock()
	for id, a := range d.jobs {
		if id.kind == p.Name && a.Running {
			keys = append(keys, id.key)
		}
	}
	d.mu.Unlock()
	return slices.DeleteFunc(keys, func(key string) bool { return !p.Canceled(v, key) })
}

func (d *Dispatcher) replan(p *plan, due []Job, canceled []string, asked time.Time) {
	entries := make(map[string]entry, len(due))
	for _, j := range due { // only this goroutine changes p.entries
		entries[j.Key] = entry{j.Queue, j.Pool, cmp.Or(p.entries[j.Key].since, asked.Unix())}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.asked.IsZero() && len(due) > 0 {
		p.notBefore = d.began.Add(adoptionDelay)
	}
	p.due, p.entries, p.asked = due, entries, asked
	p.expires = asked.Add(max(planInterval, time.Since(asked)*planShare))
	for _, key := range canceled {
		if a := d.jobs[jobID{p.Name, key}]; a != nil && a.Running {
			a.canceled = true
		}
	}
	maps.DeleteFunc(d.jobs, func(id jobID, a *attempts) bool {
		_, isDue := entries[id.key]
		return id.kind == p.Name && !a.Running && !isDue
	})
}

// List returns the running jobs, followed by those that wait.
func (d *Dispatcher) List() *metapb.ListJobsReply {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := &metapb.ListJobsReply{}
	for id, a := range d.jobs {
		if a.Running {
			out.Jobs = append(out.Jobs, a.describe(id, a.title))
		}
	}
	for id, j := range d.local {
		j.Done, j.Total = j.progress()
		out.Jobs = append(out.Jobs, j.describe(id, j.title))
	}
	slices.SortFunc(out.Jobs, func(a, b *metapb.Job) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Key, b.Key)) })
	for _, p := range d.kinds {
		for _, j := range p.due {
			id := jobID{p.Name, j.Key}
			a := cmp.Or(d.jobs[id], &attempts{})
			if hasSucceeded := a.Failures == 0 && p.predates(a); a.Running || hasSucceeded || d.local[id] != nil {
				continue
			}
			if out.Waiting++; out.Waiting <= maxListed {
				out.Jobs = append(out.Jobs, a.describe(id, j.Title))
			}
		}
		for _, j := range out.Jobs {
			if j.Kind == p.Name {
				j.DueUnix = p.entries[j.Key].since
			}
		}
	}
	return out
}

// predates reports whether the plan may list a job only because its last attempt had not ended.
func (p *plan) predates(a *attempts) bool { return !p.asked.After(a.ended) }

func (a *attempts) describe(id jobID, title string) *metapb.Job {
	j := &metapb.Job{Kind: id.kind, Key: id.key, Title: title, Running: a.Running, Host: a.Host, Failures: uint32(a.Failures), Error: a.Error}
	if a.Running {
		j.Done, j.Total, j.StartedUnix = a.Done, a.Total, a.started.Unix()
	} else if a.Failures > 0 {
		j.RetryUnix = a.retryAt.Unix()
	}
	return j
}
