package jobs

import (
	"cmp"
	"slices"
	"time"
)

// avoidTime is how long a host that has declined a job is the last choice for the others of its
// pool.
const avoidTime = time.Hour

// poolHosts is what the leader knows about which hosts reach a pool.
type poolHosts struct {
	declined map[string]time.Time
	good     string // on which a job has last succeeded
}

// The order in which hosts get a job.
const (
	rankFresh    = iota
	rankAvoided  // it has declined another job of the pool
	rankFailed   // this job has failed on it
	rankGood     // it has declined this job, but reached the pool before
	rankDeclined // it has declined this job
	rankWorst    // it has declined this job, and the job has failed on it
)

func (p *plan) rank(host, pool string, a *attempts) int {
	hosts, failed := p.pools[pool], slices.Contains(a.failedOn, host)
	switch {
	case a.declined[host] && host == hosts.good:
		return rankGood
	case a.declined[host] && failed:
		return rankWorst
	case a.declined[host]:
		return rankDeclined
	case failed:
		return rankFailed
	case time.Since(hosts.declined[host]) < avoidTime:
		return rankAvoided
	}
	return rankFresh
}

// mayStart reports whether a worker may make the next attempt at a job.
func (d *Dispatcher) mayStart(w *workerState, p *plan, j *Job) bool {
	a := d.jobs[jobID{p.Name, j.Key}]
	if a != nil && (a.Running || p.predates(a) || time.Now().Before(a.retryAt)) {
		return false
	}
	if a = cmp.Or(a, &attempts{}); w.lastResort && !d.needsLastResort(p, a) {
		return false
	}
	rank := p.rank(w.host, j.Pool, a)
	if rank == rankFresh || min(time.Since(a.retryAt), time.Since(a.ended), time.Since(time.Unix(p.entries[j.Key].since, 0))) >= otherHostTimeout {
		return true
	}
	for _, other := range d.workers {
		if other.runs(p.Name) && p.rank(other.host, j.Pool, a) < rank && (!other.lastResort || d.needsLastResort(p, a)) {
			return false
		}
	}
	return true
}

// mayDecline reports whether a worker's attempt can be left to other hosts. After all have
// declined, one of them has to fail, so that the cause is recorded.
func (d *Dispatcher) mayDecline(w *workerState, p *plan, a *attempts) bool {
	for _, other := range d.workers {
		if other.runs(p.Name) && !other.lastResort && other.host != w.host && !(a.declined[w.host] && a.declined[other.host]) {
			return !w.lastResort
		}
	}
	return false
}

// needsLastResort reports whether the other workers cannot run a job.
func (d *Dispatcher) needsLastResort(p *plan, a *attempts) bool {
	if len(a.failedOn) >= lastResortHosts {
		return true
	}
	for _, w := range d.workers {
		if w.runs(p.Name) && !w.lastResort && !slices.Contains(a.failedOn, w.host) && !a.declined[w.host] {
			return false
		}
	}
	return time.Since(d.began) >= lastResortDelay
}

// learn notes that an attempt has succeeded on its host, or was declined there.
func (d *Dispatcher) learn(kind string, a *attempts, succeeded bool) {
	for _, p := range d.kinds {
		if p.Name != kind {
			continue
		}
		hosts := p.pools[a.pool]
		if hosts.declined == nil {
			hosts.declined = map[string]time.Time{}
		}
		if hosts.declined[a.Host] = time.Now(); succeeded {
			hosts.good = a.Host
			delete(hosts.declined, a.Host)
		}
		p.pools[a.pool] = hosts
	}
}

// decline ends an attempt that has done nothing. The next one need not wait for a new plan.
func (a *attempts) decline() {
	ended := a.ended
	a.release()
	if a.ended, a.retryAt = ended, time.Now(); a.declined == nil {
		a.declined = map[string]bool{}
	}
	a.declined[a.Host] = true
}
