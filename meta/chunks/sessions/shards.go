package sessions

import (
	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// Unrecorded is what a server has of packs that recovered metadata lacks (PackFound, ShardFound).
type Unrecorded struct {
	Packs  []*packpb.Identity          // that its replicas use
	Shards map[packpb.ShardName]uint32 // complete ones, with the blocks of their chunks
	Packed map[fsm.ChunkKey]bool       // its replicas that use any pack
}

// shardState is the part of a session that concerns shards. Recovery never sees them as unsound
// replicas.
type shardState struct {
	bad        chunkset.Set
	unrecorded Unrecorded // never changed after admission
}

// BadShards returns at most limit shards that the server has lost, or has reported as damaged.
func (s *Session) BadShards(limit int) []fsm.ChunkKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shards.bad.Some(limit)
}

// Unrecorded is empty unless the server was admitted while the metadata was being verified.
func (s *Session) Unrecorded() Unrecorded {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shards.unrecorded
}

// shard judges a shard of the inventory. One without a record is left as it is until it is swept.
func (a *admission) shard(v *fsm.View, h held) {
	complete := h.state == StateInSync && h.cause == CauseNone && !h.damaged && h.version == packpb.ShardComplete
	recorded := v.Packs().Holds(a.server, h.key)
	if recorded && !complete {
		a.unsound[Missing] = append(a.unsound[Missing], h.key)
	}
	if recorded || v.IsGarbage(a.server, h.key) {
		return
	}
	a.leftover = append(a.leftover, h.key)
	if a.verifying && h.version == packpb.ShardComplete {
		if a.unrecorded.Shards == nil {
			a.unrecorded.Shards = map[packpb.ShardName]uint32{}
		}
		a.unrecorded.Shards[packpb.ShardIn(h.key.File, h.key.Index)] = h.blocks
	}
}

// AbandonedShards returns at most limit shards without a record that need no grace period: their
// pack is obsolete, or the table names another copy that is sound. Each change of the leader leaves
// some, and also restarts the grace period.
func (s *Session) AbandonedShards(limit int) (abandoned []fsm.ChunkKey) {
	s.mu.Lock()
	keys := s.leftover.SomeOf(packpb.IsShard, limit)
	s.mu.Unlock()
	if len(keys) == 0 {
		return nil
	}
	_ = s.registry.state.View(func(v *fsm.View) error { // after an error, the next sweep asks again
		for _, k := range keys {
			name := packpb.ShardIn(k.File, k.Index)
			if v.Packs().IsObsolete(name.Pack) || s.registry.hasSoundShard(v.Packs().Get(name.Pack), name.Number) {
				abandoned = append(abandoned, k)
			}
		}
		return nil
	})
	return abandoned
}

// hasSoundShard reports whether the recorded copy of a shard is on a server that is up, and sound.
func (r *Registry) hasSoundShard(p *packpb.Pack, number int) bool {
	return number < len(p.GetShards()) && r.Sound(p.Shards[number].Server, fsm.ShardKey(p.Name(number)))
}

// lacksPack reports whether a replica may be missing the blocks of a pack: its pack is gone, or it
// has lost the record that would name one. While the metadata is verified, it notes the packs.
func (a *admission) lacksPack(v *fsm.View, h held) bool {
	if h.pack == nil {
		return h.cause == CauseOutdated && len(v.Packs().Of(h.key)) > 0
	}
	if a.verifying {
		if a.unrecorded.Packed == nil {
			a.unrecorded.Packed = map[fsm.ChunkKey]bool{}
		}
		a.unrecorded.Packed[h.key] = true
	}
	unknown := v.Packs().Get(h.pack.Id) == nil
	if unknown && a.verifying {
		a.unrecorded.Packs = append(a.unrecorded.Packs, h.pack)
	}
	return unknown && !a.verifying
}

// IsPreparing reports whether a Preparation of the chunk has not been released yet.
func (s *Session) IsPreparing(k fsm.ChunkKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.preparing[k] > 0
}
