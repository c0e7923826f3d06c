package meta

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/meta/internal/consensus"
)

// A partial partition can cut a leader off from clients or chunk servers, but not from its quorum.
// Those hosts complain to the followers that they reach, and the leader hands over to one of them.
const (
	// strandedAfter is how long complaints must have lasted. It exceeds the time for an election.
	strandedAfter = 4 * time.Second
	// complaintLifetime is the longest interval between two complaints of a stranded host.
	complaintLifetime = 5 * time.Second
	// strandedMemory is how long a server remembers that hosts could not reach it.
	strandedMemory = 10 * time.Minute
	// strandedCalm is the time without complaints that proves a handover to serve all hosts.
	strandedCalm = 3 * complaintLifetime
	// strandedRetry is the pause after a failed handover. Each attempt blocks changes.
	strandedRetry = 10 * time.Second
	// maxStranded bounds the hosts that a follower remembers.
	maxStranded = 4096
)

// strandedHosts tracks the hosts that reach this server but not the leader.
//
// A server that has given up leadership for some hosts asks for it again only on behalf of more
// hosts. If no server is reachable from everywhere, leadership thus settles instead of alternating.
// Complaints that follow a calm period are about a new fault, to which this does not apply.
type strandedHosts struct {
	mu     sync.Mutex
	leader string // its client address
	hosts  map[string]complaint

	yieldedTo int // the number of hosts for which this server last handed over
	yieldedAt time.Time
	calmSince time.Time // the last complaint or handover
}

// complaint is an uninterrupted series of complaints by one host.
type complaint struct{ first, last time.Time }

// note records that a host cannot reach the leader.
func (s *strandedHosts) note(host, leader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.calmSince) > strandedCalm {
		s.yieldedTo = 0
	}
	s.calmSince = time.Now()
	if leader != s.leader {
		s.leader, s.hosts = leader, map[string]complaint{}
	}
	c, known := s.hosts[host]
	if !known && len(s.hosts) >= maxStranded {
		return
	}
	if time.Since(c.last) > complaintLifetime {
		c.first = time.Now()
	}
	c.last = time.Now()
	s.hosts[host] = c
}

// count returns the number of hosts for which this server should replace a leader, or 0.
func (s *strandedHosts) count(leader string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.hosts, func(_ string, c complaint) bool { return time.Since(c.last) > complaintLifetime })
	if leader != s.leader || len(s.hosts) <= s.yieldedTo && time.Since(s.yieldedAt) < strandedMemory {
		return 0
	}
	for _, c := range s.hosts {
		if c.last.Sub(c.first) >= strandedAfter {
			return len(s.hosts)
		}
	}
	return 0
}

// yield records that this server gives up leadership for a number of hosts.
func (s *strandedHosts) yield(hosts int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.yieldedTo, s.yieldedAt, s.calmSince = hosts, time.Now(), time.Now()
}

// strandedHandover passes leadership to the voter that the most stranded hosts reach.
type strandedHandover struct {
	node interface {
		TransferLeadershipTo(raft.ServerID) error
		Voters() int
		Leads() bool
		Resign()
	}
	reports  func() (heir peer, hosts, reporters int)
	stranded *strandedHosts
	log      *slog.Logger

	began     time.Time // the term
	attempted time.Time
}

// attempt hands over if hosts are stranded now.
func (h *strandedHandover) attempt() {
	if time.Since(h.began) < strandedAfter { // any report so far is about the previous leader
		return
	}
	heir, hosts, _ := h.reports()
	if hosts == 0 || time.Since(h.attempted) < strandedRetry {
		return
	}
	h.attempted = time.Now()
	h.log.Warn("transferring leadership because some hosts reach only other metadata servers; check the network and the firewall",
		"hosts", hosts, "to", heir.id)
	if err := h.node.TransferLeadershipTo(consensus.ServerID(heir.id)); err != nil {
		h.log.Warn("leadership transfer failed", "error", err)
		if _, _, reporters := h.reports(); reporters <= h.node.Voters()/2 || !h.node.Leads() {
			return
		}
		h.node.Resign() // its entries may not get out either, and any successor is better
	}
	h.stranded.yield(hosts)
}

// strandedReports returns the best successor with its number of stranded hosts, and how many voters
// report any. A voter in maintenance, or with another date, would only pass leadership back.
func (m *membership) strandedReports() (heir peer, hosts, reporters int) {
	peers := m.peers()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range peers {
		if h := m.reports[p.id]; p.voter && p.up && !p.self && h.stranded > 0 {
			reporters++
			if !p.absent && h.stranded > hosts && h.clockOffset.Abs() <= maxClockOffset {
				heir, hosts = p, h.stranded
			}
		}
	}
	return heir, hosts, reporters
}
