package store

import (
	"slices"

	"pstorage/cs/chunk"
)

// exposedBy returns the layers that are still to be merged into a layer, if an atomic write makes
// blocks of that one absent. The caller holds r.mu.
func (r *replica) exposedBy(num uint32, codes []uint32) []*layer {
	below := r.file.goneLayers().Below(num)
	if below == 0 || !slices.Contains(codes, chunk.Absent) {
		return nil
	}
	return r.part(num-1, below-1)
}

// dropMoved durably removes the blocks that an atomic write makes absent from such a layer. A merge
// may have moved an unacknowledged write there, which would reappear when a takeover undoes it. The
// caller holds the replica's mu exclusively.
func (s *Store) dropMoved(lower *layer, in intent) error {
	changed := false
	for i, code := range in.codes {
		block := in.first + uint32(i)
		old := lower.code(block)
		if code != chunk.Absent || old == chunk.Absent {
			continue
		}
		changed = true
		lower.setCode(block, chunk.Absent)
		if err := s.writeTable(lower, block, 1); err != nil {
			return err
		}
		if chunk.HasData(old) {
			s.space.give(chunk.BlockSize)
		}
	}
	if !changed {
		return nil
	}
	if err := s.syncFirstWrite(lower); err != nil {
		return err
	}
	lower.strayWrites.Add(1)
	return s.punchMoved(lower, in.first, uint32(len(in.codes)))
}
