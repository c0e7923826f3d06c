package sessions

// # Spared replicas
//
// Chunks are allocated ahead of sequential writes, so a volume can have replicas that were never
// written. Recovered metadata does not adopt those, but newer metadata may list them as members. If
// they became stale, a recovery from that metadata would leave their chunks offline (R13hold). They
// therefore stay in sync until the result is accepted, or the chunk gets other replicas.

import (
	"maps"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// spares reports whether a replica of a chunk that the table lacks must not become stale yet.
func (a *admission) spares(v *fsm.View, h held) bool {
	return h.unused && h.state == StateInSync && (a.verifying || fsm.ReviewOf(v).Pending()) && !v.IsGarbage(a.server, h.key)
}

// Supersede makes the spared replicas of chunks stale, because these are getting others. A server's
// queue keeps the order, so a new replica replaces a spared one and never continues it.
func (r *Registry) Supersede(keys []fsm.ChunkKey) {
	r.mu.Lock()
	all := slices.Collect(maps.Values(r.sessions))
	r.mu.Unlock()
	for _, s := range all {
		s.supersede(keys)
	}
}

func (s *Session) supersede(keys []fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var stale []*metapb.ChunkAt
	for _, k := range keys {
		if s.spared.Has(k) {
			s.spared.Remove(k)
			stale = append(stale, at(k, 0))
		}
	}
	for some := range slices.Chunk(stale, maxMerge) {
		s.enqueue(&queuedCall{kind: demote, chunks: some})
	}
}
