package sessions

import (
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// The leader commits how long each server has been down, so that its successor continues the
// offline timer. Unlike a date, a duration needs no common clock, and omits the time without a
// leader, in which no server could have attached.
//
// A record is renewed when it is behind by downtimeStep and by one downtimeShare of itself.
const (
	downtimeStep  = 10 * time.Second
	downtimeShare = 16
)

func recordedDowntime(s *fsmpb.Server) time.Duration {
	return time.Duration(s.DownSeconds) * time.Second
}

// InheritDowntimes continues the timers of earlier leaders. It must be called before any other use
// of the registry.
func (r *Registry) InheritDowntimes(v *fsm.View) error {
	r.inherited, r.processes = map[uint32]time.Duration{}, map[uint32]uint64{}
	for _, s := range v.Servers() {
		r.inherited[s.Id], r.processes[s.Id] = recordedDowntime(s), s.Incarnation
	}
	return nil
}

// upBeforeTerm reports whether a session only continues one with the previous leader.
func (r *Registry) upBeforeTerm(s *Session) bool {
	return r.processes[s.ID] == s.Incarnation && r.inherited[s.ID] == 0 && s.created.Before(r.attachBy())
}

// DownSince returns since when a server has been down; zero if it is up. The time under earlier
// leaders counts only after the server has had the time to attach to this one.
func (r *Registry) DownSince(server uint32) time.Time {
	inherits := r.inherited[server] > 0 && !r.MayComeBack(server)
	since := r.downInTerm(server)
	if inherits && since.Equal(r.started) {
		return since.Add(-r.inherited[server])
	}
	return since
}

// Downtimes returns the records that need to be renewed.
func (r *Registry) Downtimes(v *fsm.View) (changed []*fsmpb.Downtime) {
	for _, s := range v.Servers() {
		if s.Dropped || s.Incarnation == 0 || r.MayComeBack(s.Id) {
			continue
		}
		if was, is := recordedDowntime(s), r.downtime(s.Id); is < was || is-was >= max(downtimeStep, was/downtimeShare) {
			changed = append(changed, &fsmpb.Downtime{Id: s.Id, Seconds: uint32(is / time.Second)})
		}
	}
	return changed
}

// downtime returns how long a server's offline timer has run.
func (r *Registry) downtime(server uint32) time.Duration {
	since := r.DownSince(server)
	r.mu.Lock()
	defer r.mu.Unlock()
	if since.IsZero() || slices.Contains(r.maintenance.servers, server) {
		return 0
	}
	return min(time.Since(since), time.Since(r.maintenance.ended[server]))
}
