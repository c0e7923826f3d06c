package sessions

import (
	"slices"
	"time"
)

// maintenance has the servers whose hosts are in maintenance. Guarded by Registry.mu.
type maintenance struct {
	servers []uint32
	ended   map[uint32]time.Time
}

// SetMaintenance names the servers that stay inactive for however long they are down. The offline
// timeout of a server that leaves the list starts again, since its host may still be booting.
func (r *Registry) SetMaintenance(servers []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.maintenance
	if m.ended == nil {
		m.ended = map[uint32]time.Time{}
	}
	for _, id := range m.servers {
		if !slices.Contains(servers, id) {
			m.ended[id] = time.Now()
			r.outages[id] = outage{fault: r.outages[id].fault, reported: r.outages[id].reported} // reboots are no flapping
		}
	}
	m.servers = servers
}

// excused reports whether maintenance keeps a server from going offline.
func (r *Registry) excused(server uint32, offlineAfter time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.maintenance.servers, server) || time.Since(r.maintenance.ended[server]) <= offlineAfter
}

// Postponed reports whether a server would be offline if its host were not in maintenance.
func (r *Registry) Postponed(server uint32, offlineAfter time.Duration) bool {
	since := r.DownSince(server)
	return !since.IsZero() && time.Since(since) > offlineAfter && r.excused(server, offlineAfter)
}
