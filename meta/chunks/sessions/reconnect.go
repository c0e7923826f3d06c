package sessions

import (
	"time"

	"pstorage/meta/metapb"
)

// reconnectGrace covers a client's pause between two dials, and one dial.
const reconnectGrace = 2 * time.Second

// followTime is how long a running server usually needs to attach to a new leader. It is shorter
// than comeback, so that a failover after the loss of the leader's host waits for no dead server.
const followTime = time.Second

// ForClient marks the servers as unknown that are probably running, but not yet attached to this
// leader. A client would drop the replicas of a server that is said to be down.
func (r *Registry) ForClient(servers []*metapb.Server) []*metapb.Server {
	if time.Since(r.started) >= followTime {
		return servers
	}
	for _, s := range servers {
		if s.State == metapb.Server_INACTIVE && r.inherited[s.Id] == 0 && r.MayComeBack(s.Id) {
			s.State = metapb.Server_UNKNOWN
		}
	}
	return servers
}

// Reconnecting reports whether the holder of a file must try a server again before it may drop the
// replicas there. That is so for a short time after its first complaint about a responsive server
// which was admitted after the file was opened: the complaint may concern the previous process, or
// its address. A client whose drop is refused fetches the current address. It is also so while a
// new leader admits the server, which cannot accept new clients until then.
func (r *Registry) Reconnecting(server uint32, file uint64, opened time.Time) bool {
	if r.admitting(server) {
		return true
	}
	s := r.Get(server)
	if s == nil || !s.Up() || time.Since(s.lastContact()) > recentContact || !s.admittedAt().After(opened) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	first, known := s.firstComplaint[file]
	if !known {
		first = time.Now()
		s.firstComplaint[file] = first
	}
	return time.Since(first) < reconnectGrace
}
