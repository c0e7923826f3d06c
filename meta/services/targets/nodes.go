package targets

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"pstorage/meta/fsm"
	"pstorage/meta/targetpb"
)

const (
	// silentAfter is how long after its last Sync a node counts as alive.
	silentAfter = 5 * time.Second
	// maxNodes is how many nodes are remembered; beyond that, the one that was silent longest is
	// forgotten.
	maxNodes = 1024
)

// Limits of a node's report.
const (
	maxServed   = fsm.MaxTargets
	maxSessions = 16 << 10
	maxText     = 500
	maxISID     = 6 // RFC 7143, 11.12.5
)

// node is the last report of a node.
type node struct {
	host         *targetpb.Host
	name         string // for people
	incarnation  uint64
	client       []byte // the client that has the leases
	lastSeen     time.Time
	left         bool // it has shut down in order, and serves nothing
	served       map[string]*targetpb.Served
	relayAddress string
	enforced     map[string]uint64 // by target
}

func (n *node) live() bool { return !n.left && time.Since(n.lastSeen) < silentAfter }

// hearing tells whether a node is alive.
type hearing int

const (
	unknown hearing = iota // this leader has not led for long enough
	alive
	silent
)

// hearingOf tells whether a node is alive. s.mu is held.
func (s *Service) hearingOf(host string) hearing {
	n := s.nodes[host]
	switch {
	case n != nil && n.live():
		return alive
	case n == nil && time.Since(s.began) < silentAfter:
		return unknown
	}
	return silent
}

// lastSeen is when a node last sent a report, or else when this leader began.
func (s *Service) lastSeen(host string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.nodes[host]; n != nil {
		return n.lastSeen
	}
	return s.began
}

// nameOf returns the name, for people, of the node that targets are registered under.
func (s *Service) nameOf(v *fsm.View, host string) string {
	s.mu.Lock()
	n := s.nodes[host]
	s.mu.Unlock()
	switch known := v.Host(host); {
	case n != nil && n.name != "":
		return n.name
	case known != nil:
		return known.Name
	}
	return host
}

// report returns a node's last report on a target, and whether the node is alive.
func (s *Service) report(host, target string) (served *targetpb.Served, how hearing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.nodes[host]; n != nil {
		served = n.served[target]
	}
	return served, s.hearingOf(host)
}

// note records a node's report, unless a newer process on the node has reported. s.mu is held.
func (s *Service) note(host string, from *targetpb.Host, in *targetpb.SyncRequest) error {
	n := &node{host: from, name: in.HostName, incarnation: in.Incarnation, client: in.Client,
		lastSeen: time.Now(), left: in.Leaving, served: map[string]*targetpb.Served{}, enforced: in.Enforced,
		relayAddress: in.RelayAddress}
	for _, t := range in.Served {
		t.Failure = shorten(t.Failure)
		n.served[t.Name] = t
	}
	have := s.nodes[host]
	if have != nil && have.host.Place == from.Place && have.incarnation > in.Incarnation {
		return refused("node %s: a newer process serves its targets", cmp.Or(have.name, host))
	}
	if have == nil && len(s.nodes) >= maxNodes {
		s.forgetOne()
	}
	if s.relayAddress(host) != n.relayAddress {
		s.changedLocked()
	}
	s.nodes[host] = n
	return nil
}

// forgetOne removes the node that was silent longest. s.mu is held.
func (s *Service) forgetOne() {
	var oldest string
	for host, n := range s.nodes {
		if have := s.nodes[oldest]; have == nil || n.lastSeen.Before(have.lastSeen) {
			oldest = host
		}
	}
	delete(s.nodes, oldest)
}

// checkSync checks the limits of a node's report.
func checkSync(in *targetpb.SyncRequest) error {
	sessions, named := 0, true
	for _, t := range in.Served {
		sessions += len(t.GetSessions())
		named = named && !bad(t.GetName()) && utf8.ValidString(t.GetFailure()) && !slices.ContainsFunc(t.GetSessions(), badSession)
	}
	switch {
	case in.Host == "" || slices.ContainsFunc([]string{in.Host, in.HostName, in.HostId, in.Place, in.Beside, in.RelayAddress}, bad),
		in.HostId != "" && in.Place == "":
		return invalid("node %.60q", in.Host)
	case len(in.Client) != 0 && len(in.Client) != fsm.ClientIDSize:
		return invalid("node %s: client %x", in.Host, in.Client)
	case max(len(in.Served), len(in.Enforced)) > maxServed || sessions > maxSessions:
		return invalid("node %s serves %d targets with %d sessions; the limits are %d and %d", in.Host, len(in.Served), sessions, maxServed, maxSessions)
	case !named:
		return invalid("node %s reports a target with an invalid name", in.Host)
	}
	return nil
}

func bad(text string) bool { return len(text) > fsm.MaxHost || !utf8.ValidString(text) }

func badSession(s *targetpb.Session) bool {
	return bad(s.GetInitiator()) || bad(s.GetAddress()) || bad(s.GetAccount()) || bad(s.GetPortal()) || bad(s.GetProblem()) || len(s.GetIsid()) > maxISID
}

func shorten(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxText)], "") }
