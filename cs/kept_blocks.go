package cs

import (
	"encoding/binary"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/scrubpb"
)

// Blocks that a clearing has kept without proof raise a warning until they are rewritten. The
// leader stores what they looked like, and asks whether that is still so (meta/internal/loss).

// sectorSize is the smallest write of a client.
const sectorSize = 512

// keptReader reads kept blocks as a client would.
type keptReader struct {
	engine  Engine
	id      chunk.ID
	version uint64
}

// read returns zeros for a block without data.
func (k keptReader) read(layer, block uint32) (code uint32, data []byte, err error) {
	codes := make([]uint32, 1)
	data, err = k.engine.Read(k.id, storeapi.Access{Version: k.version, Layer: layer, Peer: true}, block*chunk.BlockSize, chunk.BlockSize, codes, nil)
	switch {
	case err != nil:
		return 0, nil, err
	case !chunk.HasData(codes[0]):
		return codes[0], zeroBlock[:], nil
	case !chunk.Verify(k.id, block, codes[0], data):
		return 0, nil, storeapi.ErrBadSum
	}
	return codes[0], data, nil
}

// sectorSums returns two bytes for each sector. A collision only makes the warning stay.
func (k keptReader) sectorSums(data []byte) (sums []byte) {
	for off := 0; off < len(data); off += sectorSize {
		sums = binary.LittleEndian.AppendUint16(sums, uint16(chunk.BlockSum(k.id, 0, data[off:off+sectorSize])))
	}
	return sums
}

// describe adds their contents to the blocks that a clearing has kept. It returns nil if they are
// too many or cannot be read.
func (k keptReader) describe(blocks []*scrubpb.KeptBlock) []*scrubpb.KeptBlock {
	if len(blocks) > scrubpb.MaxKeptBlocks {
		return nil
	}
	for _, b := range blocks {
		_, data, err := k.read(b.Layer, b.Number)
		if err != nil {
			return nil
		}
		b.Sectors = k.sectorSums(data)
	}
	return blocks
}

// rewritten reports whether none of the layers shows any of the kept blocks.
func (k keptReader) rewritten(blocks []*scrubpb.KeptBlock, layers []*scrubpb.Range) bool {
	for _, b := range blocks {
		for _, l := range layers {
			if l.Layer >= b.Layer && k.remains(b, l.Layer) {
				return false
			}
		}
	}
	return true
}

// remains reports whether a layer may still show a part of a kept block. It does not if the block
// was discarded, matches the checksum that it had failed, or differs in every sector.
func (k keptReader) remains(b *scrubpb.KeptBlock, layer uint32) bool {
	code, data, err := k.read(layer, b.Number)
	now := k.sectorSums(data)
	switch {
	case err != nil || code == chunk.Absent || len(now) != len(b.Sectors) || string(now) == string(b.Sectors):
		return true
	case code == chunk.Zeros || chunk.Verify(k.id, b.Number, b.Checksum, data):
		return false
	}
	for i := 0; i < len(now); i += 2 {
		if now[i] == b.Sectors[i] && now[i+1] == b.Sectors[i+1] {
			return true
		}
	}
	return false
}
