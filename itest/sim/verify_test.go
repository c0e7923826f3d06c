package sim

import (
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
)

func TestReplicasAreComparedAgainIfTheirVersionHasRisen(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		s.open(s.allVolumes()[0], nil).writes(0, 1)()
		records := s.records()
		if len(records) == 0 {
			t.Error("the write has allocated no chunk")
		}
		for k, rec := range records {
			rec.Version-- // as if it had been read before a move began
			s.compareChunk(k, rec, make([]byte, 0, chunkSize))
		}
	})
}

func TestReplicasAreComparedAgainIfTheyLagBehindTheRecord(t *testing.T) {
	effort.Slow(t)
	for name, reached := range map[string]func(fsm.Chunk) bool{
		"version":   func(c fsm.Chunk) bool { return len(c.Syncing) > 0 },
		"promotion": func(c fsm.Chunk) bool { return len(c.Insync) == 3 },
	} {
		t.Run(name, func(t *testing.T) { playWithoutFindings(t, 1, comparedDuringRebuild(reached)) })
	}
}

// comparedDuringRebuild compares the replicas as soon as the record of a rebuilt chunk has reached
// a state. It polls faster than the network delivers the leader's commands.
func comparedDuringRebuild(reached func(fsm.Chunk) bool) func(*stage) {
	return func(s *stage) {
		v := s.volumes[0]
		a := s.open(v, nil)
		a.does(a.writes(0, 1))
		dropped := s.members(v, 0)[0]
		s.hold(a, dropped)
		a.does(a.writes(0, 1))
		s.letGo(a, dropped)
		a.closes()
		for end := time.Now().Add(stepTimeout); time.Now().Before(end); time.Sleep(100 * time.Microsecond) {
			if reached(s.records()[fsm.ChunkKey{File: v.file}]) {
				s.compareReplicas()
				return
			}
		}
		s.wrong("the replica was not rebuilt")
	}
}
