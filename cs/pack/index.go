package pack

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"
	"unsafe"

	"pstorage/cs/chunk"
)

// kind is what an extent consists of. It is the code of its blocks, and chunk.LeastSum for data.
type kind = uint32

const kindData = chunk.LeastSum

func kindOf(code uint32) kind { return min(code, kindData) }

// extent is consecutive blocks of one kind in one layer.
type extent struct {
	layer, first, count uint32
	kind                kind
	slot                uint32 // of the first block, or of the next data block in the stream
}

func (e extent) end() uint32 { return e.first + e.count }

// Index describes a pack, and says where its blocks are.
type Index struct {
	Identity
	Blocks uint32   // in the chunk
	Layers []uint32 // as in the Spec

	digests [][sha256.Size]byte // of each shard's body
	byLayer [][]extent          // from the highest layer down, each in the order of its blocks
	slots   slots
	size    int64 // in a shard, with the padding

	zeros [MaxParityShards]atomic.Pointer[zeroMap] // of the parity shards; nil until a read needs one
}

// setExtents takes extents in the order of the stream, and returns the number of their slots.
func (x *Index) setExtents(extents []extent) (slots uint32, err error) {
	for i := range extents {
		e := &extents[i]
		if _, listed := slices.BinarySearch(x.Layers, e.layer); !listed {
			return 0, fmt.Errorf("it has an extent in the unknown layer %d", e.layer)
		}
		if e.slot = slots; e.kind == kindData {
			slots += e.count
		}
		if slots > MaxBlocks {
			return 0, fmt.Errorf("it has more than %d data blocks", MaxBlocks)
		}
	}
	slices.SortFunc(extents, func(a, b extent) int { return cmp.Or(cmp.Compare(b.layer, a.layer), cmp.Compare(a.first, b.first)) })
	start := 0
	for i, e := range extents {
		if next := i + 1; next == len(extents) || extents[next].layer != e.layer {
			x.byLayer, start = append(x.byLayer, extents[start:next]), next
		} else if e.end() > extents[next].first {
			return 0, fmt.Errorf("block %d is twice in layer %d", extents[next].first, e.layer)
		}
	}
	return slots, nil
}

// extents returns all extents, those with data in the order of the stream.
func (x *Index) extents() []extent {
	all := slices.Concat(x.byLayer...)
	slices.SortStableFunc(all, func(a, b extent) int { return cmp.Or(cmp.Compare(a.slot, b.slot), cmp.Compare(a.kind, b.kind)) })
	return all
}

// Codec returns the compression that the pack uses. A pack is Uncompressed if no block has shrunk.
func (x *Index) Codec() Codec {
	if x.slots.sizes == nil {
		return Uncompressed
	}
	return Zstd
}

// DataSize returns the size of the data blocks in all layers, before compression.
func (x *Index) DataSize() int64 { return int64(x.slots.count) * chunk.BlockSize }

// ShardSize returns the space that each shard takes, without its holes.
func (x *Index) ShardSize() int64 { return x.size + x.layout().bodySize() }

// MemorySize returns roughly how much memory the index takes, so that a cache can be bounded.
func (x *Index) MemorySize() int {
	size := int(unsafe.Sizeof(*x)) + len(x.digests)*sha256.Size + len(x.slots.sizes) + (len(x.slots.marks)+len(x.Layers))*4
	for _, layer := range x.byLayer {
		size += int(unsafe.Sizeof(layer)) + len(layer)*int(unsafe.Sizeof(extent{}))
	}
	return size
}

func (x *Index) layout() layout { return layout{int64(x.Scheme.Data), x.slots.streamLength()} }

// placed is a data block with its slot.
type placed struct{ block, slot uint32 }

// lookup sets the codes that are chunk.Absent to the kinds of their blocks, and calls found for
// each data block among them.
func (x *Index) lookup(span Span, first uint32, codes []uint32, found func(placed)) error {
	if uint64(first)+uint64(len(codes)) > uint64(x.Blocks) {
		return fmt.Errorf("%w: %d blocks from block %d, but the chunk has %d", ErrInvalid, len(codes), first, x.Blocks)
	}
	if i, listed := slices.BinarySearch(x.Layers, span.Highest); !listed && i < len(x.Layers) { // PackGone
		return fmt.Errorf("layer %d: %w", span.Highest, ErrNoLayer)
	}
	end := first + uint32(len(codes))
	for _, layer := range x.byLayer {
		if number := layer[0].layer; number < span.Lowest || number > span.Highest {
			continue
		}
		for i := sort.Search(len(layer), func(i int) bool { return layer[i].end() > first }); i < len(layer) && layer[i].first < end; i++ {
			e := layer[i]
			for block := max(e.first, first); block < min(e.end(), end); block++ {
				if codes[block-first] != chunk.Absent {
					continue
				}
				if codes[block-first] = e.kind; e.kind == kindData {
					found(placed{block, e.slot + block - e.first})
				}
			}
		}
		if !slices.Contains(codes, chunk.Absent) {
			break
		}
	}
	return nil
}
