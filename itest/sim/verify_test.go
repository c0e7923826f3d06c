package sim

import "testing"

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
