package pack

import (
	"context"
	"errors"
	"fmt"
)

// Salvage returns a source from which a pack with unreadable blocks can be repacked, so that these
// do not keep the others without redundancy. The source has them as chunk.Lost, and lost is their
// number. Salvage gives up a block only if every shard that fails for it reports ErrDamaged
// (ShardLost), and fails otherwise.
func Salvage(ctx context.Context, x *Index, shards Shards) (source Source, lost int, err error) {
	r, w := NewReader(x, shards), newWindow()
	r.lost = map[uint32]bool{}
	for b := range x.batches {
		w.first = b.window()
		if err := r.findLost(ctx, w, b.blocks); err != nil {
			return nil, 0, fmt.Errorf("salvage %v: %w", x.Identity, err)
		}
	}
	return r, len(r.lost), nil
}

func (r *Reader) findLost(ctx context.Context, q request, run []placed) error {
	switch err := r.readTogether(ctx, q, run); {
	case !errors.Is(err, errForGood):
		return err
	case len(run) == 1:
		r.lost[run[0].slot] = true
		return nil
	}
	if err := r.findLost(ctx, q, run[:len(run)/2]); err != nil {
		return err
	}
	return r.findLost(ctx, q, run[len(run)/2:])
}
