package ha

import (
	"net/netip"
	"slices"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/services/ha/decide"
)

// clients are connected to a resource's addresses. The next node resets them: if they wait for an
// answer, they would not notice for long that the resource has moved. They are logged as soon
// as they are reported, because a node and the leader may die together.
type clients struct {
	generation uint64   // while which they were connected
	now        []string // "LOCAL REMOTE"
	before     []string // to the node before, when the generation began
}

// noteClients notes which clients the node's resources have. s.mu is held.
func (s *Service) noteClients(x *session) {
	for _, served := range x.report.GetServing() {
		if r := s.resources[served.Name]; r != nil && r.Node == x.node && r.Generation == served.Generation && len(served.Clients) > 0 {
			s.clientsOf(r).now = served.Clients
		}
	}
}

// clientsOf returns the clients of a resource at its present generation. s.mu is held.
func (s *Service) clientsOf(r *fsmpb.Resource) *clients {
	c := s.clients[r.Name]
	switch {
	case c == nil:
		c = &clients{generation: r.Generation, now: s.recordedClients(r, r.Node), before: s.recordedClients(r, nodeBefore(r))}
	case c.generation != r.Generation:
		c = &clients{generation: r.Generation, before: c.now}
	}
	s.clients[r.Name] = c
	return c
}

// clientsBefore returns who was connected to the node before. s.mu is held.
func (s *Service) clientsBefore(r *fsmpb.Resource) []string { return s.clientsOf(r).before }

// nodeBefore returns the node that had a resource last; empty: none.
func nodeBefore(r *fsmpb.Resource) string {
	for _, e := range slices.Backward(r.Events) {
		if e.From != e.To {
			return e.From
		}
	}
	return ""
}

// recordedClients returns the connections to a resource's addresses that the log has for a node.
// s.mu is held.
func (s *Service) recordedClients(r *fsmpb.Resource, node string) (out []string) {
	addresses := addressesOf(r)
	for _, c := range s.nodes[node].GetAttendance().GetConnections() {
		local, _, _ := strings.Cut(c, " ")
		if at, err := netip.ParseAddrPort(local); err == nil && slices.Contains(addresses, at.Addr()) {
			out = append(out, c)
		}
	}
	return out
}

// connections returns the connections that the log is to have for a node. s.mu is held.
func (s *Service) connections(x *session) (out []string) {
	for _, served := range x.report.GetServing() {
		if r := s.resources[served.Name]; r != nil && r.Node == x.node {
			out = append(out, s.clientsOf(r).now...)
		}
	}
	return out[:min(len(out), fsm.MaxConnections)]
}

// InUse returns the resources to whose addresses clients are connected now, sorted. It leaves out
// targets, where only a session counts as use.
func (s *Service) InUse() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, x := range s.sessions {
		for _, served := range x.report.GetServing() {
			_, isTarget := s.targets[served.Name]
			connected := len(served.Clients) > 0 && served.State != hapb.Serving_STOPPED // that has its last clients
			if connected && !isTarget && s.life(node) == decide.Alive {
				names = append(names, served.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
