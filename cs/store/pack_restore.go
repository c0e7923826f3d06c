package store

import (
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// ReplaceLost writes at most MaxAtomic blocks into any layer, atomically and durably. It fails
// unless all of them read as lost at that layer, so it never replaces a client's write. data has
// the blocks whose code is a checksum.
func (p Packing) ReplaceLost(id chunk.ID, a storeapi.Access, first uint32, codes []uint32, data []byte) error {
	return p.s.replaceIf(id, a, intent{layer: a.Layer, first: first, codes: codes, data: data}, func(now []uint32, _ []byte) (bool, error) {
		if slices.ContainsFunc(now, func(code uint32) bool { return code != chunk.Lost }) {
			return false, errChanged
		}
		return true, nil
	})
}
