package metatest

import (
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// revive believes the leader's word on which layers are complete.
func (s *Server) revive(m *scrubpb.Revive) *scrubpb.Revived {
	out := &scrubpb.Revived{Kept: m.Complete}
	if m.Step != scrubpb.Revive_SALVAGE && m.Step != scrubpb.Revive_CONTINUE {
		return out
	}
	out.Unusable = s.update(&metapb.ChunkAt{File: m.Chunk.File, Index: m.Chunk.Index}, func(r *Replica) {
		if r.State = sessions.StateInSync; m.Step == scrubpb.Revive_CONTINUE {
			r.Cause = sessions.CauseOutdated
		} else if m.Complete < m.Layers[len(m.Layers)-1] {
			r.Lost, out.Masked = true, true
		}
	}) != ""
	return out
}
