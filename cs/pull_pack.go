package cs

import (
	"context"
	"slices"

	"pstorage/cs/pack"
	"pstorage/cs/shards"
	"pstorage/cs/wire"
	"pstorage/meta/packpb"
)

// sharePack gives the replica the pack of its source, so that only the source's own blocks are
// pulled (PackPull). Without one, all blocks are pulled, wherever the source has them. The source
// changes its pack only at a version without a rebuild.
func (p *puller) sharePack(ctx context.Context, packs []*packpb.Identity, layers []uint32) error {
	var shared pack.Identity
	var top uint32
	if len(packs) > 0 && len(layers) > 0 {
		p.layer = 1 // any layer will do
		c := p.send(wire.OpOwnTable, 0, 1)
		if err := p.awaitOnly(ctx); err != nil {
			return err
		}
		at := slices.IndexFunc(packs, func(id *packpb.Identity) bool { return id.Id == c.Aux1 })
		if c.Err == nil && c.Status == wire.OK && at >= 0 {
			shared, top, p.flags = shards.IdentityOf(packs[at]), slices.Max(layers), wire.FlagOwn
		}
	}
	return p.a.s.engine.Packing().Share(p.id, p.version, shared, top)
}
