package sessions

import (
	"slices"
	"time"

	"pstorage/meta/metapb"
)

// A server that keeps returning only briefly would restart the offline timeout each time, and never
// be replaced. After flapLimit consecutive sessions shorter than stableAfter, the timeout runs from
// the first disconnection.
const (
	stableAfter = time.Minute
	flapLimit   = 3
)

// outage is the history of a server since its last stable session. Guarded by Registry.mu.
type outage struct {
	since    time.Time
	flaps    int               // brief sessions since then
	fault    *metapb.DiskFault // reported after the last session
	reported time.Time
}

func (o outage) flapping() bool { return o.flaps >= flapLimit }

// noteDisconnect records the end of a session. Called with mu held.
func (r *Registry) noteDisconnect(s *Session) {
	if !s.admitted.Load() {
		return
	}
	o := r.outages[s.ID]
	if stable := s.lastContact().Sub(s.admittedAt()) >= stableAfter; stable || o.since.IsZero() {
		r.outages[s.ID] = outage{since: time.Now()}
		return
	}
	r.outages[s.ID] = outage{since: o.since, flaps: o.flaps + 1}
}

// noteDiskFault records a server's report; nil clears it. Called with mu held.
func (r *Registry) noteDiskFault(server uint32, fault *metapb.DiskFault) {
	o := r.outages[server]
	o.fault, o.reported = fault, time.Now()
	r.outages[server] = o
}

// DiskFault returns the fault that keeps a server detached, or nil. A failure counts until the
// server attaches again, and a hang only while the server keeps reporting it.
func (r *Registry) DiskFault(server uint32) *metapb.DiskFault {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.outages[server]
	expired := o.fault.GetHangs() && time.Since(o.reported) > InactiveAfter
	if expired || r.sessions[server] != nil {
		return nil
	}
	return o.fault
}

// DiskFailed reports whether a server is detached because its disk has failed. Unlike a server that
// is unreachable or whose disk hangs, it is not expected back.
func (r *Registry) DiskFailed(server uint32) bool {
	fault := r.DiskFault(server)
	return fault != nil && !fault.Hangs
}

// Unproven reports whether a server has returned from an outage or a crash too recently to count as
// stable. A new leader knows of a crash only by the unverified replicas.
func (r *Registry) Unproven(server uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sessions[server]
	if s == nil || !s.admitted.Load() {
		return true
	}
	return (s.cameUnsound || !r.outages[server].since.IsZero()) && s.lastContact().Sub(s.admittedAt()) < stableAfter
}

// Flapping reports whether a server has been reconnecting for longer than offlineAfter. It is then
// offline whenever it is down, and gets no replicas while it is up.
func (r *Registry) Flapping(server uint32, offlineAfter time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	o, s := r.outages[server], r.sessions[server]
	if !o.flapping() || time.Since(o.since) <= offlineAfter || slices.Contains(r.maintenance.servers, server) {
		return false
	}
	if s == nil || !s.admitted.Load() {
		return true
	}
	return s.lastContact().Sub(s.admittedAt()) < min(stableAfter, offlineAfter)
}
