package cs

import (
	"context"
	"iter"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

// compare returns which blocks to pull. Different codes show that blocks differ, but equal
// checksums prove nothing, so such blocks are compared by their digests (R23), unless they are
// known to be unchanged.
//
// If the rebuild began with unverified data, Table first marks as absent the blocks that do not
// match their codes.
func (p *puller) compare(ctx context.Context, first, n uint32) ([]bool, error) {
	unchanged, err := p.unchanged(ctx, first)
	if err != nil {
		return nil, err
	}
	ours, theirs, err := p.tables(ctx, first, n)
	if err != nil {
		return nil, err
	}
	need, unsure := make([]bool, n), make([]bool, n)
	for i, code := range ours {
		need[i] = code != theirs[i]
		unsure[i] = !need[i] && chunk.HasData(code) && !unchanged.has(i) && !p.a.s.cfg.LeftOut.Has(rules.R23resync)
	}
	for from, to := range spans(unsure, runBlocks) {
		same, err := p.sameContent(ctx, first+uint32(from), uint32(to-from))
		if err != nil {
			return nil, err
		}
		for i := from; i < to; i++ {
			if unsure[i] {
				need[i] = !same[i-from]
			}
		}
	}
	return need, nil
}

// tables returns the codes of a range here and at the source.
func (p *puller) tables(ctx context.Context, first, n uint32) (ours, theirs []uint32, _ error) {
	c := p.send(wire.OpTableLayer, first, n)
	if err := p.awaitOnly(ctx); err != nil {
		return nil, nil, err
	}
	if err := p.outcome(c); err != nil {
		return nil, nil, err
	}
	ours = make([]uint32, n)
	err := p.a.s.engine.Table(p.id, p.access(), first*chunk.BlockSize, n*chunk.BlockSize, ours, true)
	return ours, slices.Clone(c.Codes), err
}

// spans yields ranges of at most limit elements that together cover all true ones.
func spans(set []bool, limit int) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for from := 0; from < len(set); {
			if !set[from] {
				from++
				continue
			}
			to := min(from+limit, len(set))
			for !set[to-1] {
				to--
			}
			if !yield(from, to) {
				return
			}
			from = to
		}
	}
}

// sameContent reports which blocks are known to have the same data here and at the source.
func (p *puller) sameContent(ctx context.Context, first, n uint32) ([]bool, error) {
	same := make([]bool, n)
	// Both disks are read, so clients come first. The rate limit is only for data that is sent.
	if err := p.pause(ctx, int(n)*chunk.BlockSize, new(limiter)); err != nil {
		return nil, err
	}
	theirs := p.send(wire.OpDigestLayer, first, n)
	ours := make([]chunk.Digest, n)
	if err := p.a.s.engine.Digests(p.id, p.access(), first*chunk.BlockSize, n*chunk.BlockSize, make([]uint32, n), ours, true); err != nil {
		return nil, err
	}
	if err := p.awaitOnly(ctx); err != nil {
		return nil, err
	}
	if err := p.outcome(theirs); err != nil {
		return nil, err
	}
	p.load = wire.Load(theirs.Aux0)
	for i, digest := range ours {
		same[i] = digest != chunk.Digest{} && digest == theirs.Digests[i]
	}
	return same, nil
}

// saveCollisions saves the local blocks that a read from the source is about to replace, where the
// source may be the replica that has missed a write (R22keep). If that fails, the pull continues,
// because a missing replica is the greater risk.
func (p *puller) saveCollisions(c *wire.Call, packed []byte) {
	if p.maySave <= 0 {
		return
	}
	saved, err := p.a.s.engine.SaveCollisions(p.id, p.access(), c.Offset, c.Codes, packed)
	p.maySave -= saved
	if err != nil {
		p.a.s.log.Warn("cannot save the blocks that a resync replaces", "chunk", p.id, "error", err)
	}
}

// access is for reading the layer that is being pulled from the local replica.
func (p *puller) access() storeapi.Access {
	return storeapi.Access{Version: p.version, Layer: p.layer, Below: p.below, Peer: true, CatchUp: p.inPlace}
}

// send sends a request that returns no data.
func (p *puller) send(op wire.Op, first, n uint32) *wire.Call {
	c := p.call(op, first, n)
	p.conn.Send([]*wire.Call{c})
	return c
}

// awaitOnly waits for the only call in flight. Its reply is valid until the next call.
func (p *puller) awaitOnly(ctx context.Context) error {
	var c *wire.Call
	if err := p.await(ctx, &c); err != nil {
		return err
	}
	p.idle = append(p.idle, c)
	return nil
}
