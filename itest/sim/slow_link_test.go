package sim

import (
	"fmt"
	"testing"
	"time"
)

// A node whose lease is confirmed too late cannot serve, although the leader hears it all the time.
func TestAServiceLeavesANodeWithASlowLink(t *testing.T) {
	for _, delay := range []time.Duration{1100 * time.Millisecond, 1500 * time.Millisecond, 4 * time.Second} {
		for _, inbound := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v,inbound=%v", delay, inbound), func(t *testing.T) {
				playWithoutFindings(t, 1, withNodes(func(f *failover, n *node) {
					f.net.impair(impairment{delay: delay, affects: func(from, to string) bool {
						return inbound && to == n.host.name || !inbound && from == n.host.name
					}})
					time.Sleep(pauseLimit)
					for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(pollInterval) {
						f.within(0, "a node serves without interruption", func() bool { return f.unserved() == "" })
					}
				}))
			})
		}
	}
}

// Chunk servers have the leader confirm each open and each transfer, which takes a round trip.
func TestVolumesOpenAndRebuildUnderADistantLeader(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		v := s.volumes[0]
		lost := s.prepared(v, 0)
		s.net.impair(impairment{delay: 300 * time.Millisecond, affects: func(from, to string) bool { return isMDS(from) && isChunkServer(to) }})
		a := s.open(v, nil)
		a.does(a.writes(0, few...))
		if members := s.members(v, 0); len(members) < 3 {
			s.wrong("opening the volume has left %d replicas", len(members))
		}
		s.kill(lost, false)
		s.until("the replica is rebuilt", func() bool { return !s.isMember(v, 0, lost) && len(s.members(v, 0)) == 3 })
	})
}
