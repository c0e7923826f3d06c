package jobs

import (
	"cmp"
	"slices"
	"time"
)

// localHost is shown as the host of a job that the leader runs without a worker.
const localHost = "metadata leader"

// localJob is work that cannot be passed to a worker of last resort, because it uses the leader's
// memory. The dispatcher only lists it.
type localJob struct {
	id       jobID
	progress func() (done, total int64)
	attempts
}

// NeedsLastResort reports whether no worker runs a job, and none can.
func (d *Dispatcher) NeedsLastResort(kind, key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := cmp.Or(d.jobs[jobID{kind, key}], &attempts{})
	if a.Running {
		return false
	}
	return slices.ContainsFunc(d.kinds, func(p *plan) bool { return p.Name == kind && d.needsLastResort(p, a) })
}

// ListLocal lists a job as running in the leader until end is called. progress must not block.
func (d *Dispatcher) ListLocal(kind string, j Job, progress func() (done, total int64)) (end func()) {
	local := &localJob{id: jobID{kind, j.Key}, progress: progress,
		Running: true, Host: localHost, title: j.Title, started: time.Now()}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.local[local.id] = local
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.local, local.id)
	}
}
