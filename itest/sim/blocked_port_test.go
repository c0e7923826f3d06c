package sim

import (
	"slices"
	"testing"
	"time"
)

func TestALeaderBehindABlockedClientPortHandsOver(t *testing.T) {
	report(t, 1, Run(t, Options{Seed: 1, Brief: true, Script: func(s *Sim) {
		time.Sleep(voting)
		leader := s.mds[slices.IndexFunc(s.mds, func(m *mds) bool { return m.running().Leading() })]
		s.net.change(func() { s.net.blocked = leader.name + clientPort })
		s.net.resetConnections(leader.name, "")
		time.Sleep(4 * time.Second)
		if !leader.running().Leading() {
			s.wrong("the reset of its connections has deposed the leader")
		}
		time.Sleep(5 * time.Second)
		if err := s.ask(askStatus); err != nil {
			s.wrong("the cluster has no reachable leader: %v", err)
		}
		s.net.change(func() { s.net.blocked = "" })
	}}))
}
