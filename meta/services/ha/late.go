package ha

import (
	"time"

	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/services/ha/decide"
)

// Over a slow link, a node's heartbeats arrive, but their confirmations come too late for it to
// hold its lease or its addresses. The leader then lets the lease expire, so that the node's
// resources fail over.
const (
	// lateAfter is how long a node must have reported late confirmations.
	lateAfter = 5 * time.Second
	// lateWithheld is how long its lease is then withheld. If no other node has taken the resources
	// by then, slow service is better than none.
	lateWithheld = leader.NodeLease + 3*time.Second
)

// withholdsLease reports whether a heartbeat must not renew the node's lease. s.mu is held.
func (s *Service) withholdsLease(x *session, m *hapb.FromNode) bool {
	interrupted := time.Since(x.lastSeen) > leader.NodeLease
	if !m.Late {
		x.lateSince = time.Time{}
		return false
	}
	if x.lateSince.IsZero() || interrupted || time.Since(x.lateSince) > lateAfter+lateWithheld {
		x.lateSince = time.Now()
	}
	return time.Since(x.lateSince) > lateAfter && s.hasResources(x.node) && s.hasTimelyNode()
}

func (s *Service) hasResources(node string) bool {
	for _, r := range s.resources {
		if r.Node == node && !r.GetSettings().GetStopped() {
			return true
		}
	}
	return false
}

// hasTimelyNode is false if the leader itself is slow.
func (s *Service) hasTimelyNode() bool {
	for node := range s.nodes {
		if s.life(node) == decide.Alive && s.sessions[node].lateSince.IsZero() {
			return true
		}
	}
	return false
}
