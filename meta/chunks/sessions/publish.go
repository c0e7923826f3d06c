package sessions

import (
	"context"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Bumps are versions that are being sent to servers.
type Bumps []Pending

// Wait returns when every server has answered, or the context has ended.
func (r Bumps) Wait(ctx context.Context) {
	for _, p := range r {
		p.Wait(ctx)
	}
}

// Publish tells servers the outcome of changes to their chunks: former members make their replicas
// stale (R6stale), and members take the new version. A holder that has a replica dropped bumps the
// version itself as well, since it waits for that (R4). But the holder may end before it does, and
// a client that then reads a snapshot cannot bump versions.
func (r *Registry) Publish(outcomes []fsm.Outcome) Bumps {
	demote, bumps := map[uint32][]fsm.ChunkKey{}, map[uint32][]*metapb.ChunkAt{}
	for i := range outcomes {
		o := &outcomes[i]
		if o.Err != nil || o.Before.Version == o.Chunk.Version {
			continue
		}
		for _, s := range o.Before.Members() {
			if !o.Chunk.Member(s) {
				demote[s] = append(demote[s], o.Key)
			}
		}
		for _, s := range o.Chunk.Members() {
			bumps[s] = append(bumps[s], at(o.Key, o.Chunk.Version))
		}
	}
	for server, keys := range demote {
		if s := r.Attached(server); s != nil {
			s.dropped(keys)
		}
	}
	var out Bumps
	for server, chunks := range bumps {
		if s := r.Attached(server); s != nil {
			for some := range slices.Chunk(chunks, maxMerge) {
				out = append(out, s.BumpVersions(some, false))
			}
		}
	}
	return out
}

// dropped clears the health records of replicas that are not members any more, and makes them
// stale.
func (s *Session) dropped(keys []fsm.ChunkKey) {
	for _, k := range keys {
		s.Clear(k)
	}
	for some := range slices.Chunk(keys, maxMerge) {
		s.Demote(some)
	}
}

// HasLeftover tells whether the server has a replica of the chunk without a record.
func (s *Session) HasLeftover(k fsm.ChunkKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leftover.Has(k)
}
