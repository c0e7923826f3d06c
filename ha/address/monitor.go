package address

import (
	"bytes"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
)

const (
	// probeInterval is the time from one round of probes to the next.
	probeInterval = 250 * time.Millisecond
	// isolatedAfter is after how many rounds without any answer a host is isolated. Rounds are
	// counted, not the time, so that a process that was stopped does not blame the network.
	isolatedAfter = 5
	// maxNeighbours is how many hosts from the kernel's table are asked in a round.
	maxNeighbours = 8
)

// Watch has the host ask its peers from now on, in each of its subnets that has some. links are
// those that Links has returned. One of the host's own addresses stands for the routers of its
// subnet, once they are known.
func (n *Network) Watch(links []Link, peers []netip.Addr) {
	peers = slices.Clone(peers)
	for _, l := range links {
		for _, own := range l.Subnets {
			if i := slices.Index(peers, own.Addr()); i >= 0 {
				peers = slices.Replace(peers, i, i+1, n.routers.in(own)...)
			}
		}
	}
	slices.SortFunc(peers, netip.Addr.Compare)
	n.monitor.watch(links, slices.Compact(peers))
}

// Isolated reports whether nobody has answered this host for over a second in the subnet of one of
// its own addresses. It is false for subnets that are not watched.
func (n *Network) Isolated(own netip.Prefix) bool { return n.monitor.isolated(own) }

// prober is what a monitor needs of the host's network.
type prober interface {
	Send(index int, frame []byte) error
	// neighbours returns the hosts in a subnet that the kernel has talked to.
	neighbours(index int, subnet netip.Prefix) []station
}

// monitor finds out whether anybody answers in this host's subnets.
type monitor struct {
	prober prober
	log    *slog.Logger
	done   chan struct{}
	stop   func()

	mu      sync.Mutex
	subnets map[netip.Prefix]*subnet // by the host's own address
}

// subnet is one that is watched.
type subnet struct {
	link       Link
	peers      []netip.Addr
	last       station // who has answered last
	unanswered int     // rounds since then
}

func newMonitor(p prober, log *slog.Logger) *monitor {
	m := &monitor{prober: p, log: log, done: make(chan struct{})}
	m.stop = sync.OnceFunc(func() { close(m.done) })
	return m
}

func (m *monitor) watch(links []Link, peers []netip.Addr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.subnets
	m.subnets = map[netip.Prefix]*subnet{}
	for _, l := range links {
		for _, own := range l.Subnets {
			s := &subnet{link: l, peers: slices.DeleteFunc(slices.Clone(peers), func(ip netip.Addr) bool { return !own.Contains(ip) })}
			if len(s.peers) == 0 || l.MAC == nil || l.Port || !l.Up {
				continue
			}
			if old := before[own]; old != nil {
				s.last, s.unanswered = old.last, old.unanswered
			}
			m.subnets[own] = s
		}
	}
}

func (m *monitor) isolated(own netip.Prefix) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.subnets[own]
	return s != nil && s.unanswered > isolatedAfter
}

// run sends probes until stop is called.
func (m *monitor) run() {
	for retry.Wait(m.done, probeInterval) {
		m.round()
	}
}

func (m *monitor) round() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for own, s := range m.subnets {
		for _, to := range m.asked(own, s) {
			_ = m.prober.Send(s.link.Index, probe(station{own.Addr(), s.link.MAC}, to)) // then no answer comes
		}
		if s.unanswered == isolatedAfter {
			m.log.Warn("no peer responds on this network", "network", own.Masked(), "interface", s.link.Name)
		}
		s.unanswered++
	}
}

// asked returns who is asked next. As long as a host answers, nobody else is bothered. A single
// peer that is silent does not tell on which side the fault is, so routers and clients are asked
// too.
func (m *monitor) asked(own netip.Prefix, s *subnet) (all []station) {
	if s.unanswered == 0 && s.last.ip.IsValid() {
		return []station{s.last}
	}
	for _, ip := range s.peers {
		all = append(all, station{ip: ip})
	}
	if len(s.peers) == 1 {
		known := m.prober.neighbours(s.link.Index, own)
		for i := range min(len(known), maxNeighbours) {
			all = append(all, known[(s.unanswered*maxNeighbours+i)%len(known)])
		}
	}
	return all
}

// receive takes an answer. Among several peers nobody else counts: a guest on this host's own
// bridge would answer although the cable leads nowhere.
func (m *monitor) receive(a answer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for own, s := range m.subnets {
		if !own.Contains(a.from.ip) || a.to.IsValid() && a.to != own.Addr() || len(s.peers) > 1 && !slices.Contains(s.peers, a.from.ip) {
			continue
		}
		if s.unanswered > isolatedAfter {
			m.log.Info("peers respond on this network again", "network", own.Masked(), "interface", s.link.Name)
		}
		if a.from.mac != nil || a.from.ip != s.last.ip {
			s.last = station{a.from.ip, bytes.Clone(a.from.mac)}
		}
		s.unanswered = 0
	}
}
