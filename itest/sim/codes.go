package sim

import (
	"pstorage/blockstore/block"
	"pstorage/cs/storeapi"
	"pstorage/meta/fsm"
)

// traceSums writes the checksums of a block to the trace: for every server, every file that has the
// chunk, and every layer, as a volume may read the block through any of them.
func (s *Sim) traceSums(first int64) {
	index, offset := uint32(first/chunkSectors), uint32(first%chunkSectors*block.SectorSize)
	for _, c := range s.servers {
		for r := range c.store.Inventory {
			if r.ID.Index != index {
				continue
			}
			for _, layer := range s.layers(r.ID.File) {
				var code [1]uint32
				err := c.store.Table(r.ID, storeapi.Access{Version: r.Version, Layer: layer, Frozen: true}, offset, block.Size, code[:], false)
				s.trace.logf(c.name, "has of chunk %v, %v, version %d, seen from layer %d: %08x, %v",
					fsm.ChunkKey{File: r.ID.File, Index: index}, r.State, r.Version, layer, code[0], err)
			}
		}
	}
}
