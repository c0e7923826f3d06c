package cs

import (
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// badReplica tells why a replica is bad, as this server found out.
type badReplica struct {
	what    string
	corrupt bool
}

// onBadReplica records a bad replica. It is reported now, and again on each new attachment until
// the replica is recreated, demoted or removed. The call does not block.
func (s *Server) onBadReplica(id chunk.ID, what string, corrupt bool) {
	s.log.Error("replica failed", "chunk", id, "reason", what, "corrupt", corrupt)
	if !corrupt {
		s.count.diskErrors.Add(1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.badReplicas[id] = badReplica{what, corrupt}
	s.unreported = append(s.unreported, id)
	s.tell()
}

// tell wakes the sender; mu is held.
func (s *Server) tell() {
	retry.Wake(s.news)
}

// repeatReports queues the reports of all bad replicas again, for a new attachment.
func (s *Server) repeatReports() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreported = slices.AppendSeq(s.unreported[:0], maps.Keys(s.badReplicas))
	if len(s.unreported) > 0 {
		s.tell()
	}
}

// forgetReports drops the reports of replicas that are being recreated, demoted or removed.
func (s *Server) forgetReports(ids ...chunk.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		delete(s.badReplicas, id)
	}
}

// takeReports returns the reports that are queued, and empties the queue.
func (s *Server) takeReports() (out []*metapb.FromServer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.unreported {
		t, ok := s.badReplicas[id]
		if !ok {
			continue
		}
		m := &metapb.BadReplicas{File: id.File, What: t.what, Corrupt: t.corrupt}
		if m.All = id == (chunk.ID{}); !m.All { // the zero ID stands for the whole store
			m.Indices = []uint32{id.Index}
		}
		out = append(out, &metapb.FromServer{Message: &metapb.FromServer_BadReplicas{BadReplicas: m}})
	}
	s.unreported = s.unreported[:0]
	return out
}
