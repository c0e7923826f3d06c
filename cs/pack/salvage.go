package pack

import (
	"context"
	"fmt"

	"pstorage/cs/chunk"
)

// Salvage returns a source from which a pack with unreadable blocks can be unpacked, so that these
// do not keep the others without redundancy. The source has them as chunk.Lost, and lost is their
// number. Salvage gives up a block only if every shard that fails for it reports ErrDamaged
// (ShardLost), and fails otherwise.
func Salvage(ctx context.Context, x *Index, shards Shards) (source Source, lost int, err error) {
	r, w := NewReader(x, shards), newWindow()
	r.lost, w.rest = map[uint32]bool{}, true
	for b := range x.batches {
		w.first = b.window()
		clear(w.codes)
		if err := r.readRun(ctx, w, b.blocks); err != nil {
			return nil, 0, fmt.Errorf("salvage %v: %w", x.Identity, err)
		}
		for _, p := range b.blocks {
			if w.codes[p.block-w.first] == chunk.Lost {
				r.lost[p.slot] = true
			}
		}
	}
	return r, len(r.lost), nil
}

// AllLost is the Source that stands for a pack of which not even the index is left. Like a
// recreated chunk, it has its lost blocks in the lowest layer, where they hide nothing.
type AllLost struct{}

// Fill implements Source.
func (AllLost) Fill(_ context.Context, span Span, _ uint32, codes []uint32, _ []byte) error {
	for i, code := range codes {
		if code == chunk.Absent && span.Lowest == 0 {
			codes[i] = chunk.Lost
		}
	}
	return nil
}
