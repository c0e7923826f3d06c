package image

import (
	"sync"
	"time"

	"pstorage/blockstore/block"
)

// hurryInterval is how often running jobs are checked for submitters that are in a hurry.
const hurryInterval = 100 * time.Millisecond

// limited is a leased File that can have IOPS and bandwidth limits.
type limited interface{ SuspendLimits(time.Duration) }

// Hurries implements block.Hurrier.
func (forwarder) Hurries(r *block.Request) bool { return block.Hurried(r.Owner.(*forwarded).original) }

// Abandons implements block.Abandoner.
func (forwarder) Abandons(r *block.Request) bool {
	return block.Unwanted(r.Owner.(*forwarded).original)
}

// runningJobs are the jobs of a disk with leased files. A job can also wait for a lock or for a
// write of the table, which belong to no single request. The limits are therefore suspended for the
// whole disk while a job is in a hurry, unless its client has abandoned it: any client could do so.
type runningJobs struct {
	mu      sync.Mutex
	all     map[*job]struct{}
	checked bool // a timer is set
}

func (d *Disk) watch(j *job) {
	if d.leased.Load() == nil {
		return
	}
	d.jobs.mu.Lock()
	defer d.jobs.mu.Unlock()
	if d.jobs.all == nil {
		d.jobs.all = map[*job]struct{}{}
	}
	d.jobs.all[j] = struct{}{}
	if !d.jobs.checked {
		d.jobs.checked = true
		time.AfterFunc(hurryInterval, d.checkJobs)
	}
}

// unwatch must be called before the job's request is completed.
func (d *Disk) unwatch(j *job) {
	if d.leased.Load() == nil {
		return
	}
	d.jobs.mu.Lock()
	defer d.jobs.mu.Unlock()
	delete(d.jobs.all, j)
}

func (d *Disk) checkJobs() {
	hurried := false
	d.jobs.mu.Lock()
	for j := range d.jobs.all {
		hurried = hurried || suspendsLimits(j.r)
	}
	if d.jobs.checked = len(d.jobs.all) > 0; d.jobs.checked {
		time.AfterFunc(hurryInterval, d.checkJobs)
	}
	d.jobs.mu.Unlock()
	if !hurried {
		return
	}
	for _, file := range *d.leased.Load() {
		if f, ok := file.(limited); ok {
			f.SuspendLimits(2 * hurryInterval)
		}
	}
}

func suspendsLimits(r *block.Request) bool { return block.Hurried(r) && !block.Unwanted(r) }
