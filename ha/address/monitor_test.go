package address

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

var (
	ownAddress = netip.MustParsePrefix("192.0.2.1/24")
	peerA      = station{netip.MustParseAddr("192.0.2.2"), net.HardwareAddr{2, 0, 0, 0, 0, 2}}
	peerB      = station{netip.MustParseAddr("192.0.2.3"), net.HardwareAddr{2, 0, 0, 0, 0, 3}}
	router     = station{netip.MustParseAddr("192.0.2.254"), net.HardwareAddr{2, 0, 0, 0, 0, 254}}
)

// fakeSubnet has a monitor, and hosts that answer it.
type fakeSubnet struct {
	*monitor
	frames  [][]byte
	ports   map[string]int // by MAC address
	gateway netip.Addr
}

func watching(peers ...netip.Addr) *fakeSubnet {
	s := &fakeSubnet{}
	s.monitor = newMonitor(s, slog.New(slog.DiscardHandler))
	s.watch([]Link{{MAC: testMAC, Up: true, Subnets: []netip.Prefix{ownAddress}}}, peers)
	return s
}

func (s *fakeSubnet) Send(_ int, frame []byte) error {
	s.frames = append(s.frames, frame)
	return nil
}

func (s *fakeSubnet) neighbours(int, netip.Prefix) []station { return []station{router} }

func (s *fakeSubnet) portTo(_ Link, mac net.HardwareAddr) int { return s.ports[mac.String()] }

func (s *fakeSubnet) routersOf(Link, netip.Prefix) []netip.Addr {
	if !s.gateway.IsValid() {
		return nil
	}
	return []netip.Addr{s.gateway}
}

// rounds lets some rounds pass in which these hosts answer when they are asked.
func (s *fakeSubnet) rounds(count int, alive ...station) {
	for range count {
		s.frames = nil
		s.round()
		for _, frame := range s.frames {
			for _, host := range alive {
				if bytes.HasSuffix(frame, host.ip.AsSlice()) {
					s.receives(arp(testMAC, arpReply, host, station{ownAddress.Addr(), testMAC}))
				}
			}
		}
	}
}

func (s *fakeSubnet) receives(frame []byte) {
	if a, ok := parseARPAnswer(frame[ethernetHeader:]); ok {
		s.receive(a)
	}
}

func TestAHostIsIsolatedWhenNoPeerAnswers(t *testing.T) {
	s := watching(peerA.ip, peerB.ip)
	for i, step := range []struct {
		rounds   int
		alive    []station
		isolated bool
	}{
		{20, []station{peerA, peerB}, false},
		{20, []station{peerA}, false},
		{isolatedAfter, []station{router}, false}, // the last probe may still be answered
		{1, []station{router}, true},
		{1, []station{peerB}, false},
	} {
		if s.rounds(step.rounds, step.alive...); s.isolated(ownAddress) != step.isolated {
			t.Errorf("step %d: isolated: %v", i, !step.isolated)
		}
	}
}

func TestOfTwoNodesTheOneThatReachesOthersIsNotIsolated(t *testing.T) {
	s := watching(peerA.ip)
	if s.rounds(20, router); s.isolated(ownAddress) {
		t.Error("isolated although the router answers")
	}
	if s.rounds(20); !s.isolated(ownAddress) {
		t.Error("not isolated although nobody answers")
	}
}

func TestAWorkingSubnetGetsNoBroadcasts(t *testing.T) {
	s := watching(peerA.ip, peerB.ip)
	if s.rounds(2, peerB); len(s.frames) != 1 || !bytes.HasPrefix(s.frames[0], peerB.mac) {
		t.Errorf("a round has the frames %x", s.frames)
	}
}

// A host whose own frames are lost still hears what others announce and ask.
func TestOnlyAnswersToThisHostCount(t *testing.T) {
	s := watching(peerA.ip, peerB.ip)
	s.rounds(20)
	for _, frame := range append(announcement(peerA.ip, peerA.mac), probe(peerA, station{ip: ownAddress.Addr()}), arp(peerB.mac, arpReply, peerA, peerB)) {
		if s.receives(frame); !s.isolated(ownAddress) {
			t.Errorf("%x is taken for an answer", frame)
		}
	}
}

func TestAHostNoticesALinkThatLeadsNowhere(t *testing.T) {
	for _, subnet := range []string{"10.77.0.%d/24", "fd77::%d/64"} {
		for _, way := range []hosts.Way{hosts.In, hosts.Out} {
			t.Run(fmt.Sprint(subnet, " ", way), func(t *testing.T) {
				t.Parallel()
				h := newNodes(t, 2)[0]
				own, peer := netip.MustParsePrefix(fmt.Sprintf(subnet, 1)), netip.MustParsePrefix(fmt.Sprintf(subnet, 2)).Addr()
				h.Watch(h.links(), []netip.Addr{peer})
				h.isAnswered(own)
				h.isAnswered(own) // now the peer's MAC address is known
				if err := h.Cut(way); err != nil {
					t.Fatal(err)
				}
				eventually.Succeeds(t, limit, func() error {
					if !h.Isolated(own) {
						return fmt.Errorf("%s is not isolated", own)
					}
					return nil
				})
				if err := h.net.Heal(); err != nil {
					t.Fatal(err)
				}
				h.isAnswered(own)
			})
		}
	}
}

// isAnswered waits for the answer to a probe that is sent from now on.
func (h *node) isAnswered(own netip.Prefix) {
	h.t.Helper()
	m := h.monitor
	m.round()
	eventually.Succeeds(h.t, limit, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if s := m.subnets[own]; s.unanswered > 0 || s.last.mac == nil {
			return fmt.Errorf("%d rounds without an answer; the last one was from %v", s.unanswered, s.last)
		}
		return nil
	})
}
