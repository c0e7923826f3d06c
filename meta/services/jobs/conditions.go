package jobs

import (
	"slices"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// Conditions reports jobs that are due while no host can run them. It is a health.Source.
func (d *Dispatcher) Conditions(_ *fsm.View, add func(health.Condition)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	stuck := slices.IndexFunc(d.kinds, func(p *plan) bool { return len(p.due) > 0 && !p.HasLastResort && d.lacksWorker(p.Name) })
	if stuck < 0 {
		return
	}
	c := health.Condition{Code: "jobs-no-worker", Severity: health.Warning, What: d.kinds[stuck].Name + " jobs are due, but no host can run them",
		Advice: "start or upgrade targetd on a host that has the admin role"}
	if hosts := d.refusedHosts(); len(hosts) > 0 {
		c.What += ". The admin role is missing on " + english.Names("host", hosts[:min(len(hosts), 3)], len(hosts))
	}
	add(c)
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
