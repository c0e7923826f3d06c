package sessions

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// withOrigins adds the origins of their files to the orders for replicas, which it does not change.
func (s *Session) withOrigins(chunks []*metapb.PrepareChunk) []*metapb.PrepareChunk {
	chunks = slices.Clone(chunks)
	_ = s.registry.state.View(func(v *fsm.View) error { // after an error, the preparation fails too
		var file uint64
		var origin []byte
		for i, c := range chunks {
			if packpb.IsShard(c.File) {
				continue
			}
			if c.File != file {
				file = c.File
				origin, _ = proto.MarshalOptions{Deterministic: true}.Marshal(fsm.OriginOf(v, file)) // it has no strings, so it cannot fail
			}
			if len(origin) > 0 {
				chunks[i] = proto.CloneOf(c)
				chunks[i].Origin = origin
			}
		}
		return nil
	})
	return chunks
}
