package address

import (
	"bytes"
	"cmp"
	"log/slog"
	"net"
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
	// maxAnswers is how many answers of a round are traced to their bridge ports.
	maxAnswers = 4 * maxNeighbours
)

// Watch has the host ask its peers from now on, in each of its subnets that has some. links are
// those that Links has returned. One of the host's own addresses stands for the routers of its
// subnet, once they are known.
func (n *Network) Watch(links []Link, peers []netip.Addr) { n.monitor.watch(links, peers) }

// Isolated reports whether nobody has answered this host for over a second in the subnet of one of
// its own addresses. It is false for subnets that are not watched.
func (n *Network) Isolated(own netip.Prefix) bool { return n.monitor.isolated(own) }

// Unplugged reports whether an interface has a carrier only because of this host's guests: the
// bridge that it is, or is on top of, has uplinks, and none of them has a link.
func (n *Network) Unplugged(l Link) bool { return n.monitor.unplugged(l) }

// prober is what a monitor needs of the host's network.
type prober interface {
	Send(index int, frame []byte) error
	// neighbours returns the hosts in a subnet that the kernel has talked to.
	neighbours(index int, subnet netip.Prefix) []station
	// portTo returns the bridge port by which an interface reaches a MAC address; 0: unknown.
	portTo(l Link, mac net.HardwareAddr) int
	// routersOf returns the gateways of one of this host's addresses. It does not wait.
	routersOf(l Link, own netip.Prefix) []netip.Addr
}

// monitor finds out whether anybody answers in this host's subnets.
type monitor struct {
	prober prober
	log    *slog.Logger
	done   chan struct{}
	stop   func()

	mu      sync.Mutex
	subnets map[netip.Prefix]*subnet // by the host's own address
	uplinks map[int]bool             // veth ports behind which a peer has answered
}

// subnet is one that is watched.
type subnet struct {
	links      []Link // a full mesh has the same address on several
	peers      []netip.Addr
	last       station // who has answered last
	unanswered int     // rounds since then

	asked   map[netip.Addr]net.HardwareAddr // neighbours, with the MAC addresses that they were asked at
	answers map[netip.Addr]net.HardwareAddr // of this round, from hosts that may be guests
	// reachedPeer means that the bridge is not a private one, even if its uplink has vanished.
	reachedPeer bool
}

func newMonitor(p prober, log *slog.Logger) *monitor {
	m := &monitor{prober: p, log: log, done: make(chan struct{}), uplinks: map[int]bool{}}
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
			inside := m.peersOf(l, own, peers, before[own])
			if len(inside) == 0 || l.MAC == nil || l.Port || !l.Up {
				continue
			}
			if m.subnets[own] == nil {
				m.subnets[own] = cmp.Or(before[own], &subnet{asked: map[netip.Addr]net.HardwareAddr{}, answers: map[netip.Addr]net.HardwareAddr{}})
				m.subnets[own].links, m.subnets[own].peers = nil, inside
			}
			m.subnets[own].links = append(m.subnets[own].links, l)
		}
	}
}

// peersOf returns the hosts to ask from one of this host's addresses. before may be nil.
func (m *monitor) peersOf(l Link, own netip.Prefix, all []netip.Addr, before *subnet) []netip.Addr {
	peers := slices.DeleteFunc(slices.Clone(all), func(ip netip.Addr) bool { return !own.Contains(ip) || l.Owns(ip) })
	if slices.Contains(all, own.Addr()) {
		peers = append(peers, m.prober.routersOf(l, own)...)
		// A route from a router advertisement expires while the link is dead, which is no recovery.
		if len(peers) == 0 && before != nil && before.unanswered > isolatedAfter {
			return slices.DeleteFunc(slices.Clone(before.peers), func(ip netip.Addr) bool { return !ip.IsLinkLocalUnicast() })
		}
	}
	slices.SortFunc(peers, netip.Addr.Compare)
	return slices.Compact(peers)
}

func (m *monitor) isolated(own netip.Prefix) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.subnets[own]
	return s != nil && s.unanswered > isolatedAfter
}

func (m *monitor) unplugged(l Link) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return l.Up && slices.ContainsFunc(l.ports, m.isUplink) && !slices.ContainsFunc(l.ports, func(p port) bool { return p.up && m.isUplink(p) })
}

// isUplink reports whether a port leads out of the host. m.mu is held.
func (m *monitor) isUplink(p port) bool { return p.kind == uplinkPort || m.uplinks[p.index] }

// hasGuests reports whether an answer on an interface may come from this host's own guests.
func hasGuests(l Link) bool {
	return slices.ContainsFunc(l.ports, func(p port) bool { return p.kind != uplinkPort })
}

// run sends probes until stop is called.
func (m *monitor) run() {
	for retry.Wait(m.done, probeInterval) {
		m.round()
	}
}

func (m *monitor) round() {
	m.locateAnswers()
	m.mu.Lock()
	defer m.mu.Unlock()
	for own, s := range m.subnets {
		for _, l := range s.links {
			for _, to := range m.asked(own, s, l) {
				_ = m.prober.Send(l.Index, probe(station{own.Addr(), l.MAC}, to)) // then no answer comes
			}
		}
		if s.unanswered == isolatedAfter {
			m.log.Warn("no peer responds on this network", "network", own.Masked(), "interface", names(s.links))
		}
		s.unanswered++
	}
}

// asked returns who is asked next. As long as a host answers, nobody else is bothered. A single
// peer that is silent does not tell on which side the fault is, so routers and clients are asked
// too.
func (m *monitor) asked(own netip.Prefix, s *subnet, l Link) (all []station) {
	if s.unanswered == 0 && s.last.ip.IsValid() {
		clear(s.asked)
		return []station{s.last}
	}
	for _, ip := range s.peers {
		all = append(all, station{ip: ip})
	}
	if len(s.peers) == 1 {
		known := m.prober.neighbours(l.Index, own)
		for i := range min(len(known), maxNeighbours) {
			to := known[(s.unanswered*maxNeighbours+i)%len(known)]
			all, s.asked[to.ip] = append(all, to), to.mac
		}
	}
	return all
}

// receive takes an answer. Among several peers nobody else counts. Otherwise a neighbour counts
// unless it is a guest of this host, which would answer although the cable leads nowhere.
func (m *monitor) receive(a answer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for own, s := range m.subnets {
		isPeer := slices.Contains(s.peers, a.from.ip)
		isNeighbour := len(s.peers) == 1 && own.Contains(a.from.ip)
		if a.to != own.Addr() || !isPeer && !isNeighbour { // routers on two links may have the same address
			continue
		}
		from, bridged := station{a.from.ip, bytes.Clone(a.from.mac)}, slices.ContainsFunc(s.links, hasGuests)
		if from.mac == nil { // IPv6 leaves it out if the question was sent to it
			if from.mac = s.asked[from.ip]; from.ip == s.last.ip {
				from.mac = s.last.mac
			}
		}
		if bridged && from.mac != nil && len(s.answers) < maxAnswers {
			s.answers[from.ip] = from.mac
		}
		if isPeer || !bridged {
			m.count(own, s, from)
		}
	}
}

// count records an answer that shows the subnet to work. m.mu is held.
func (m *monitor) count(own netip.Prefix, s *subnet, from station) {
	if s.unanswered > isolatedAfter {
		m.log.Info("peers respond on this network again", "network", own.Masked(), "interface", names(s.links))
	}
	s.last, s.unanswered = from, 0
}

// locateAnswers asks the bridges where the last round's answers have come from. The kernel may be
// slow, so that is done without the lock.
func (m *monitor) locateAnswers() {
	type located struct {
		own  netip.Prefix
		link Link
		from station
	}
	var all []located
	m.mu.Lock()
	for own, s := range m.subnets {
		for ip, mac := range s.answers {
			for _, l := range s.links {
				all = append(all, located{own, l, station{ip, mac}})
			}
		}
		clear(s.answers)
	}
	m.mu.Unlock()
	for _, a := range all {
		m.judge(a.own, a.link, a.from, m.prober.portTo(a.link, a.from.mac))
	}
}

// judge takes an answer that has arrived by a port of a bridge; 0: by an unknown one.
func (m *monitor) judge(own netip.Prefix, l Link, from station, by int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, i := m.subnets[own], slices.IndexFunc(l.ports, func(p port) bool { return p.index == by })
	// A port without a carrier may be an uplink that no peer has answered by since this process began.
	hostOnly := !slices.ContainsFunc(l.ports, func(p port) bool { return m.isUplink(p) || p.kind == vethPort && !p.up })
	switch {
	case s == nil:
	case slices.Contains(s.peers, from.ip):
		if s.reachedPeer = true; i >= 0 && l.ports[i].kind == vethPort {
			m.uplinks[by] = true
		}
	case i >= 0 && m.isUplink(l.ports[i]), i < 0 && slices.Contains(m.prober.routersOf(l, own), from.ip), hostOnly && !s.reachedPeer:
		m.count(own, s, from)
	}
}
