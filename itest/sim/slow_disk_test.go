package sim

import (
	"testing"
	"time"
)

func TestASlowDiskLeavesAChunkWithTwoReplicas(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		v := s.volumes[1]
		a := s.open(v, nil)
		a.does(a.writes(0, few...))
		slow := s.members(v, 0)[0]
		slow.slow.set(2500 * time.Millisecond) // no request times out
		s.within(3*time.Minute, "the replica is replaced", func() bool {
			a.does(a.writes(0, few[0]))
			if members := s.members(v, 0); len(members) < 2 {
				s.wrong("only %d replicas are left", len(members))
			}
			return !s.isMember(v, 0, slow)
		})
	})
}
