package daemons

import (
	"fmt"
	"slices"
	"time"

	"pstorage/meta/metapb"
)

// StopTimeout exceeds the time that a daemon takes to flush to a busy disk.
const StopTimeout = 150 * time.Second

// stop is a process that was ordered to stop. It disconnects first, and flushes afterward, so only
// its confirmation shows that it has finished. Guarded by Registry.mu.
type stop struct {
	kind, name string
	ordered    time.Time
	confirmed  bool
	failure    string
}

// StopProgress names the daemons that have not stopped cleanly.
type StopProgress struct {
	Pending []string
	Overdue []string // for longer than StopTimeout
	Failed  []string // with the reason
}

// Describe names a daemon for people.
func Describe(d *metapb.Daemon) string {
	if d.Number != 0 {
		return fmt.Sprintf("%s %d on host %s", d.Kind, d.Number, d.Host)
	}
	return fmt.Sprintf("%s on host %s", d.Kind, d.Host)
}

// Stop orders all daemons of some kinds to stop. It does not wait, and is called again to follow
// the progress.
func (r *Registry) Stop(kinds ...string) (p StopProgress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.known {
		d := a.daemon
		if d.SilentUnix != 0 || !slices.Contains(kinds, d.Kind) {
			continue
		}
		if r.stopping[d.Id] == nil {
			r.stopping[d.Id] = &stop{kind: d.Kind, name: Describe(d), ordered: time.Now()}
		}
		select {
		case a.orders <- &metapb.DaemonOrder{Task: &metapb.DaemonOrder_Stop{Stop: true}}:
		default: // the next call repeats it
		}
	}
	for _, s := range r.stopping {
		switch {
		case !slices.Contains(kinds, s.kind):
		case s.failure != "":
			p.Failed = append(p.Failed, s.name+": "+s.failure)
		case s.confirmed:
		case time.Since(s.ordered) > StopTimeout:
			p.Overdue = append(p.Overdue, s.name)
		default:
			p.Pending = append(p.Pending, s.name)
		}
	}
	slices.Sort(p.Pending)
	slices.Sort(p.Overdue)
	slices.Sort(p.Failed)
	return p
}

// NoteClosed notes that a process has closed everything, or why it could not.
func (r *Registry) NoteClosed(id, failure string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.stopping[id]; s != nil {
		s.confirmed, s.failure = true, Literal(failure)
	}
}

// ForgetStops forgets the orders of a shutdown that has ended.
func (r *Registry) ForgetStops() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.stopping)
}
