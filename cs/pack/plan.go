package pack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
)

// maxExtents is a bound above which no index fits.
const maxExtents = MaxIndexSize / minExtentSize

// Spec says which pack to write.
type Spec struct {
	Identity
	Blocks uint32   // in the chunk
	Layers []uint32 // those that the volume and its snapshots read when the chunk was sealed, ascending
	Codec  Codec

	SkipVerify bool // violates PackVerify, for tests
}

func (s *Spec) check() error {
	switch {
	case !s.Scheme.valid():
		return fmt.Errorf("%w: unsupported scheme %v", ErrInvalid, s.Scheme)
	case !chunk.ValidBlocks(s.Blocks):
		return fmt.Errorf("%w: a chunk cannot have %d blocks", ErrInvalid, s.Blocks)
	case s.Codec > Zstd:
		return fmt.Errorf("%w: unsupported codec %d", ErrInvalid, s.Codec)
	case !validLayers(s.Layers):
		return fmt.Errorf("%w: the layers %v are not in ascending order", ErrInvalid, s.Layers)
	}
	return nil
}

func validLayers(layers []uint32) bool {
	return len(layers) > 0 && slices.IsSorted(layers) && len(slices.Compact(slices.Clone(layers))) == len(layers)
}

// span returns one of the layers, together with those that were merged into it.
func (s *Spec) span(layer uint32) Span {
	if i, _ := slices.BinarySearch(s.Layers, layer); i > 0 {
		return Span{s.Layers[i-1] + 1, layer}
	}
	return Span{0, layer}
}

// plan returns the extents of a source in the order of the stream. The blocks that the top layer
// shows come first and in their own order, so that a sequential read of the volume is sequential in
// the pack, however many snapshots there are.
func (s *Spec) plan(ctx context.Context, source Source) ([]extent, error) {
	var visible, hidden []extent
	codes, covered := make([]uint32, s.Blocks), make([]bool, s.Blocks)
	for _, layer := range slices.Backward(s.Layers) {
		clear(codes)
		if err := source.Fill(ctx, s.span(layer), 0, codes, nil); err != nil {
			return nil, fmt.Errorf("read the table of layer %d: %w", layer, err)
		}
		for block, code := range codes {
			switch next := (extent{layer: layer, first: uint32(block), count: 1, kind: kindOf(code)}); {
			case code == chunk.Absent:
			case covered[block]:
				hidden = appendBlock(hidden, next)
			default:
				visible, covered[block] = appendBlock(visible, next), true
			}
		}
		if len(visible)+len(hidden) > maxExtents {
			return nil, fmt.Errorf("%w: it has more than %d extents", ErrTooLarge, maxExtents)
		}
	}
	slices.SortFunc(visible, func(a, b extent) int { return cmp.Compare(a.first, b.first) })
	return append(visible, hidden...), nil
}

func appendBlock(list []extent, next extent) []extent {
	if n := len(list); n > 0 {
		if last := &list[n-1]; last.layer == next.layer && last.kind == next.kind && last.end() == next.first {
			last.count++
			return list
		}
	}
	return append(list, next)
}

// batch is data blocks with consecutive slots, in ascending order within one window of 1 MiB. Their
// layers can differ.
type batch struct {
	blocks []placed
	layers []uint32 // of each block
}

func (b *batch) window() uint32 { return b.blocks[0].block - b.blocks[0].block%unitBlocks }

// batches yields all data blocks of a pack in the order of the stream.
func (x *Index) batches(yield func(*batch) bool) {
	var b batch
	for _, e := range x.extents() {
		for i := uint32(0); e.kind == kindData && i < e.count; i++ {
			next := placed{e.first + i, e.slot + i}
			if n := len(b.blocks); n > 0 && (next.block <= b.blocks[n-1].block || next.block >= b.window()+unitBlocks) {
				if !yield(&b) {
					return
				}
				b = batch{b.blocks[:0], b.layers[:0]}
			}
			b = batch{append(b.blocks, next), append(b.layers, e.layer)}
		}
	}
	if len(b.blocks) > 0 {
		yield(&b)
	}
}

// newWindow returns a request with space for any batch.
func newWindow() request {
	return request{codes: make([]uint32, unitBlocks), data: make([]byte, unitSize), checksums: true}
}

// load reads a batch from the source into a window, with one call for each layer, and verifies it.
func (w *request) load(ctx context.Context, spec *Spec, source Source, b *batch) error {
	w.first = b.window()
	for i := range w.codes {
		w.codes[i] = chunk.Zeros // not Absent, so the source skips it
	}
	for _, layer := range slices.Compact(slices.Sorted(slices.Values(b.layers))) {
		for i, p := range b.blocks {
			if b.layers[i] == layer {
				w.codes[p.block-w.first] = chunk.Absent
			}
		}
		if err := source.Fill(ctx, spec.span(layer), w.first, w.codes, w.data); err != nil {
			return fmt.Errorf("read layer %d: %w", layer, err)
		}
		for i, p := range b.blocks {
			if b.layers[i] == layer && !chunk.Verify(spec.Chunk, p.block, w.codes[p.block-w.first], w.block(p.block)) {
				return fmt.Errorf("block %d of layer %d is corrupt or has changed in the source: %w", p.block, layer, ErrMismatch)
			}
		}
	}
	return nil
}
