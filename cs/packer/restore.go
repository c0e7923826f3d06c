package packer

import (
	"context"
	"errors"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/shards"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/packpb"
)

// restore replaces the lost blocks of a replica by those of a stranded pack. A recreated chunk has
// its lost blocks in the lowest layer, so the layers are restored from the top down. At any point,
// a block reads as lost or as it was packed, and the order can be repeated.
func (p *Packer) restore(ctx context.Context, o *packpb.Restore, pace Pace) error {
	id, from := chunkOf(o.Replica), shards.IdentityOf(o.Pack)
	if from.Chunk != id {
		return storeapi.ErrInvalid
	}
	layers, err := p.standing(id.File, o.Layers)
	if err != nil {
		return err
	}
	index, set, err := p.packs.Open(ctx, from)
	if errors.Is(err, pack.ErrLost) {
		return nil // no block can be recovered without the index
	} else if err != nil {
		return err
	}
	source, _, err := pack.Salvage(ctx, index, pacedShards{set, pace})
	if err != nil {
		return err
	}
	r := restoration{engine: p.engine, id: id, source: pacedSource{source, pace}}
	for i, layer := range slices.Backward(layers) {
		r.access = storeapi.Access{Version: o.Replica.GetVersion(), Layer: layer, Peer: true, Own: true, Clone: o.Clone}
		if r.span = (pack.Span{Highest: layer}); i > 0 {
			r.span.Lowest = layers[i-1] + 1
		}
		if err := r.run(ctx, index.Blocks); err != nil {
			return err
		}
	}
	return nil
}

// restoration restores one layer of a replica.
type restoration struct {
	engine Engine
	id     chunk.ID
	source pack.Source
	access storeapi.Access
	span   pack.Span
}

func (r restoration) run(ctx context.Context, blocks uint32) error {
	shown, own, packed := make([]uint32, blocks), make([]uint32, blocks), make([]uint32, blocks)
	layer := ownBlocks{engine: r.engine, id: r.id, version: r.access.Version}
	err := errors.Join(r.engine.Table(r.id, r.access, 0, blocks*chunk.BlockSize, shown, false),
		layer.Fill(ctx, r.span, 0, own, nil), r.source.Fill(ctx, r.span, 0, packed, nil))
	for first := uint32(0); first < blocks && err == nil; {
		end := first
		for end < min(blocks, first+store.MaxAtomic) && shown[end] == chunk.Lost && own[end] != packed[end] {
			end++
		}
		if end > first {
			err = r.copy(ctx, first, end-first)
		}
		first = max(end, first+1)
	}
	return err
}

func (r restoration) copy(ctx context.Context, first, n uint32) error {
	codes, data := make([]uint32, n), make([]byte, n*chunk.BlockSize)
	if err := r.source.Fill(ctx, r.span, first, codes, data); err != nil {
		return err
	}
	return r.engine.Packing().ReplaceLost(r.id, r.access, first, codes, chunk.Pack(codes, data))
}
