package jobs

import (
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// Conditions reports stalled jobs, and jobs that are due while no host can run them. It is a
// health.Source.
func (d *Dispatcher) Conditions(_ *fsm.View, add func(health.Condition)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stallCondition(add)
	stuck := slices.IndexFunc(d.kinds, func(p *plan) bool { return len(p.due) > 0 && !p.HasLastResort && d.lacksWorker(p.Name) })
	if stuck < 0 {
		return
	}
	c := health.Condition{Code: catalog.JobsNoWorker, What: d.kinds[stuck].Name + " jobs are due, but no host can run them"}
	if hosts := d.refusedHosts(); len(hosts) > 0 {
		c.What += ". The admin role is missing on " + english.Names("host", hosts[:min(len(hosts), 3)], len(hosts))
	}
	add(c)
}

// stallCondition names the first of the stalled jobs.
func (d *Dispatcher) stallCondition(add func(health.Condition)) {
	var stalled []string
	for _, a := range d.jobs {
		if a.stall != "" {
			stalled = append(stalled, a.title+" has stalled on host "+a.Host+": "+a.stall)
		} else if a.timedOut != nil {
			stalled = append(stalled, a.title+" has stalled on host "+a.timedOut.Host+": "+a.timedOut.Error)
		}
	}
	if len(stalled) == 0 {
		return
	}
	what := "the job " + slices.Min(stalled)
	if others := len(stalled) - 1; others > 0 {
		what += ". " + english.Count(others, "other job") + english.Agree(others, " {has|have} stalled too")
	}
	add(health.Condition{Code: catalog.JobStalled, What: what})
}

// LacksWorker reports whether it is certain that no host can run jobs of a kind.
func (d *Dispatcher) LacksWorker(kind string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lacksWorker(kind)
}

func (d *Dispatcher) lacksWorker(kind string) bool {
	for _, w := range d.workers {
		if w.runs(kind) {
			return false
		}
	}
	return time.Since(d.began) >= WorkerTimeout // until then, idle workers may not have polled
}

// refusedHosts returns the hosts whose workers are not permitted to run jobs, sorted.
func (d *Dispatcher) refusedHosts() (hosts []string) {
	for _, w := range d.workers {
		if !w.permitted {
			hosts = append(hosts, w.host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
