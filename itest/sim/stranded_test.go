package sim

import (
	"slices"
	"testing"
	"time"
)

func (s *stage) leader() *mds {
	var leader *mds
	s.until("a metadata server leads", func() bool {
		if i := slices.IndexFunc(s.mds, func(m *mds) bool { return m.running() != nil && m.running().Leading() }); i >= 0 {
			leader = s.mds[i]
		}
		return leader != nil
	})
	return leader
}

// sever cuts the links between two sets of machines until the network heals.
func (s *stage) sever(one, other func(string) bool) {
	s.net.impair(impairment{cut: true, affects: func(from, to string) bool { return one(from) && other(to) || one(to) && other(from) }})
}

func oneOf(names ...string) func(string) bool {
	return func(name string) bool { return slices.Contains(names, name) }
}

// countLeaders returns how often leadership changes within a time.
func (s *stage) countLeaders(d time.Duration) (changes int) {
	for last, end := s.leader(), time.Now().Add(d); time.Now().Before(end); time.Sleep(pollInterval) {
		if now := s.leader(); now != last {
			last, changes = now, changes+1
		}
	}
	return changes
}

func TestALeaderThatOnlyItsQuorumReachesHandsOver(t *testing.T) {
	for name, others := range map[string]func(string) bool{"clients": isClient, "chunk servers": isChunkServer} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, func(s *stage) {
				time.Sleep(voting)
				a := s.open(s.volumes[0], nil)
				a.does(a.writes(0, few...))
				s.sever(oneOf(s.leader().name), others)
				before := a.successes.Load()
				a.starts(a.writes(1, few...)) // a new chunk needs the leader and the chunk servers
				s.within(pauseLimit, "the write completes", func() bool { return a.successes.Load() > before })
			})
		})
	}
}

func TestLeadershipSettlesWhereMostHostsReachIt(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		time.Sleep(voting)
		remote := s.mds[(slices.Index(s.mds, s.leader())+1)%len(s.mds)]
		lonely := s.open(s.volumes[0], nil)
		s.sever(oneOf(lonely.p.host.name), func(name string) bool { return isMDS(name) && name != remote.name })
		s.sever(oneOf(remote.name), isChunkServer)
		if changes := s.countLeaders(2 * time.Minute); changes != 2 || s.leader() == remote {
			s.wrong("leadership has changed %d times and ended at %s; want one attempt at %s", changes, s.leader().name, remote.name)
		}
	})
}

func TestAHostThatGetsNoRepliesMovesNoLeadership(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		time.Sleep(voting)
		deaf := s.servers[0].name
		s.net.impair(impairment{delay: 2 * time.Second, affects: func(_, to string) bool { return to == deaf }})
		if changes := s.countLeaders(time.Minute); changes > 0 {
			s.wrong("leadership has changed %d times", changes)
		}
	})
}

func TestAnUnreachableLeaderThatIsElectedAgainHandsOverAgain(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		time.Sleep(voting)
		blocked := s.leader()
		defer s.net.change(func() { s.net.blocked = "" })
		for elections := 0; elections < 2; {
			if leader := s.leader(); leader != blocked {
				s.net.change(func() { s.net.blocked = "" })
				s.need(leader.running().Close()) // it hands over
				leader.stop()
				s.need(leader.start())
				time.Sleep(time.Second)
				continue
			}
			elections++
			s.net.change(func() { s.net.blocked = blocked.name + clientPort })
			s.net.resetConnections(blocked.name, "")
			s.within(pauseLimit, "another server leads", func() bool { return s.leader() != blocked })
		}
	})
}

// dropLargePacketsTo leaves a metadata server with Raft's heartbeats, and little else.
func (s *stage) dropLargePacketsTo(m *mds) {
	s.net.impair(impairment{mtu: tinyMTU, affects: func(from, to string) bool { return to == m.name && from != to }})
}

// Its host cannot call the leader, but reaches the server on the same host.
func TestAFollowerWithABrokenLinkGetsNoLeadership(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		time.Sleep(voting)
		broken := s.mds[(slices.Index(s.mds, s.leader())+1)%len(s.mds)]
		s.dropLargePacketsTo(broken)
		for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(pollInterval) {
			s.within(0, "another server leads", func() bool { return s.leader() != broken })
		}
	})
}

func TestALeaderThatNoVoterReachedIsNotCalledBackForOneHost(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		time.Sleep(voting)
		broken, lonely := s.leader(), s.open(s.volumes[0], nil)
		s.sever(oneOf(lonely.p.host.name), func(name string) bool { return isMDS(name) && name != broken.name })
		s.dropLargePacketsTo(broken)
		s.within(pauseLimit, "another server leads", func() bool { return s.leader() != broken })
		for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(pollInterval) {
			s.within(0, "another server still leads", func() bool { return s.leader() != broken })
		}
	})
}
