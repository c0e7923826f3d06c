package sim

import (
	"slices"
	"testing"

	"pstorage/meta/fsm"
)

// TestRotMayBeReadUntilALossIsDecided: after a power loss, a damaged block cannot be told from one
// that was being written at that time (R6).
func TestRotMayBeReadUntilALossIsDecided(t *testing.T) {
	k := fsm.ChunkKey{File: 1, Index: 2}
	for name, settled := range map[string]bool{"settled": true, "not settled": false} {
		t.Run(name, func(t *testing.T) {
			l := newLosses()
			l.files[1], l.insync[k] = "/v", []uint32{1025, 1026, 1027}
			l.count(k, 4)
			for _, server := range l.insync[k] {
				l.lostPower(server)
			}
			if lost := l.over(); len(lost) != 1 {
				t.Fatalf("%d chunks have lost what was not flushed", len(lost))
			}
			if settled {
				l.count(k, 5)
			}
			if !l.damage(1026, k, 2) {
				t.Fatal("the chunk has two other replicas")
			}
			if l.mayShowDamage("/v") == settled {
				t.Errorf("damaged data may be read: %v", !settled)
			}
		})
	}
}

// A power cut takes some time, in which a client can create a chunk and write to it.
func TestAPowerCutCountsForAChunkThatIsCreatedMeanwhile(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		v := s.allVolumes()[0]
		s.wants(v, chunkServers, chunkServers)
		a := s.open(v, nil)
		s.losePower(s.servers[0].id, a.writes(0, 1))
		for _, c := range s.servers[1:] {
			s.losePower(c.id, func() {})
		}
		s.history.mu.Lock()
		defer s.history.mu.Unlock()
		if !slices.ContainsFunc(s.history.ops, func(o *op) bool { return o.kind == loss }) {
			t.Error("all replicas have lost power, but the history still promises the unflushed write")
		}
	})
}
