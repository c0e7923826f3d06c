// Package packer carries out the leader's orders about packs on a chunk server: it measures, packs
// and unpacks replicas, and rebuilds shards. The leader makes all decisions (meta/chunks/packing),
// and R24 in docs/internals/rules.md has the rules.
//
// Orders may run concurrently, and may be canceled at any point.
package packer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/shards"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// Engine is what the packer uses of a chunk store.
type Engine interface {
	Packing() store.Packing
	ReadLayer(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error)
	Table(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, alone bool) error
	MarkUnlisted(file uint64, layers []uint32) error
	MarkDiscarded(file uint64, layer uint32) error
	Gone(file uint64) store.LayerSet
}

// Pace waits until an order may move more bytes. An error ends the order.
type Pace func(bytes int) error

// Packer carries out orders.
type Packer struct {
	engine   Engine
	packs    *shards.Reader
	left     rules.Set
	measured shards.Cache[chunk.ID, *measurement]
}

// New returns a packer for a store.
func New(engine Engine, packs *shards.Reader, left rules.Set) *Packer {
	return &Packer{engine: engine, packs: packs, left: left, measured: shards.Cache[chunk.ID, *measurement]{Limit: measuredSize}}
}

// Do carries out an order. The outcome is never nil, and may say more about an error.
func (p *Packer) Do(ctx context.Context, order *packpb.Order, pace Pace) (*packpb.Outcome, error) {
	out, err := &packpb.Outcome{}, storeapi.ErrInvalid
	switch o := order.Order.(type) {
	case *packpb.Order_Survey:
		out.Replicas, err = p.survey(ctx, o.Survey), nil
	case *packpb.Order_Digest:
		out.Digest, err = p.digest(ctx, o.Digest, pace)
	case *packpb.Order_Clean:
		err = p.clean(o.Clean)
	case *packpb.Order_Seal:
		err = p.seal(o.Seal)
	case *packpb.Order_Write:
		err = p.write(ctx, o.Write, pace, out)
	case *packpb.Order_Adopt:
		err = p.adopt(o.Adopt)
	case *packpb.Order_Unpack:
		err = p.unpack(ctx, o.Unpack, pace, out)
	case *packpb.Order_Restore:
		err = p.restore(ctx, o.Restore, pace)
	case *packpb.Order_Identify:
		out.Identity, err = p.identify(ctx, o.Identify)
	case *packpb.Order_Rebuild:
		err = p.rebuild(ctx, o.Rebuild, pace)
	}
	out.Lost, out.TooLarge, out.Corrupt = errors.Is(err, pack.ErrLost), errors.Is(err, pack.ErrTooLarge), errors.Is(err, pack.ErrMismatch)
	return out, err
}

func chunkOf(r *packpb.Replica) chunk.ID { return chunk.ID{File: r.GetFile(), Index: r.GetIndex()} }

// standing records that the layers missing from the leader's list are gone, and returns those that
// have the blocks here. The server may know of later deletions.
func (p *Packer) standing(file uint64, layers []uint32) ([]uint32, error) {
	if len(layers) == 0 || !slices.IsSorted(layers) {
		return nil, fmt.Errorf("%w: the layers %v", storeapi.ErrInvalid, layers)
	}
	if err := p.engine.MarkUnlisted(file, layers); err != nil {
		return nil, err
	}
	return p.engine.Gone(file).Standing(layers), nil
}

func (p *Packer) seal(o *packpb.Seal) error {
	id := chunkOf(o.Replica)
	if _, err := p.standing(id.File, o.Layers); err != nil {
		return err
	}
	return p.engine.Packing().Seal(id, o.Replica.GetVersion(), o.Pack, slices.Max(o.Layers))
}

func (p *Packer) write(ctx context.Context, o *packpb.Write, pace Pace, out *packpb.Outcome) error {
	if err := shards.Check(o.Pack); err != nil {
		return err
	}
	spec := pack.Spec{Identity: shards.IdentityOf(o.Pack.Pack.Identity), SkipVerify: p.left.Has(rules.PackVerify)}
	state, err := p.engine.Packing().Sealed(spec.Identity)
	if err != nil {
		return err
	}
	if spec.Layers, err = p.standing(spec.Chunk.File, o.Layers); err != nil {
		return err
	}
	if spec.Blocks = state.Blocks; o.Pack.Pack.Compressed {
		spec.Codec = pack.Zstd
	}
	source, err := p.content(ctx, spec.Chunk, spec.Version, state)
	if err != nil {
		return err
	}
	if p.left.Has(rules.PackCombine) {
		source = source[:1]
	}
	unchanged := func(bytes int) error {
		_, err := p.engine.Packing().Sealed(spec.Identity)
		return errors.Join(err, pace(bytes))
	}
	to := p.packs.Shards(o.Pack)
	to.UseReserve, to.LeftOut, to.Failed = o.UseReserve, p.left, nil
	index, err := pack.Write(ctx, spec, pacedSource{source, unchanged}, pacedStore{to, pace})
	if err != nil {
		return err
	}
	out.DataSize, out.ShardSize, out.Layers = uint64(index.DataSize()), uint64(index.ShardSize()), spec.Layers
	return unchanged(0)
}

// content returns all blocks of a replica: its own, and those of its pack.
func (p *Packer) content(ctx context.Context, id chunk.ID, version uint64, state store.PackState) (pack.Stack, error) {
	stack := pack.Stack{&ownBlocks{engine: p.engine, id: id, version: version}}
	if state.Pack.ID == 0 {
		return stack, nil
	}
	index, set, err := p.packs.Open(ctx, state.Pack)
	if err != nil {
		return nil, err
	}
	return append(stack, pack.NewReader(index, set)), nil
}

func (p *Packer) adopt(o *packpb.Adopt) error {
	if _, err := p.standing(o.Pack.GetFile(), o.Layers); err != nil {
		return err
	}
	return p.engine.Packing().Adopt(shards.IdentityOf(o.Pack))
}

func (p *Packer) unpack(ctx context.Context, o *packpb.Unpack, pace Pace, out *packpb.Outcome) error {
	id, version := chunkOf(o.Replica), o.Replica.GetVersion()
	state, err := p.engine.Packing().State(id, version)
	if err != nil || state.Pack.ID == 0 {
		return err
	}
	if state.Pack.ID != o.Pack {
		return fmt.Errorf("%w: the replica has pack %d, not %d", storeapi.ErrInvalid, state.Pack.ID, o.Pack)
	}
	if _, err := p.standing(id.File, o.Layers); err != nil {
		return err
	}
	var source pack.Source
	lost := 0
	switch index, set, err := p.packs.Open(ctx, state.Pack); {
	case o.Salvage && errors.Is(err, pack.ErrLost):
		source, lost, out.IoErrors = pack.AllLost{}, int(state.Blocks), errors.Is(err, shards.ErrIO)
	case err != nil:
		return err
	case o.Salvage:
		watched := &watchedShards{Shards: pacedShards{set, pace}}
		if source, lost, err = pack.Salvage(ctx, index, watched); err != nil {
			return err
		}
		out.IoErrors = watched.ioErrors.Load()
	default:
		source = pack.NewReader(index, set)
	}
	out.LostBlocks = uint64(lost)
	return p.engine.Packing().Unpack(ctx, store.Unpacking{Pack: state.Pack, Version: version, Layers: o.Layers, Source: pacedSource{source, pace}})
}

// verify fails unless all blocks of a pack can be read. It writes nothing.
func (p *Packer) verify(ctx context.Context, at *packpb.Located, pace Pace) error {
	if err := shards.Check(at); err != nil {
		return err
	}
	from := p.packs.Shards(at)
	index, err := pack.Open(ctx, shards.IdentityOf(at.Pack.Identity), from)
	if err != nil {
		return err
	}
	_, lost, err := pack.Salvage(ctx, index, pacedShards{from, pace})
	if err == nil && lost > 0 {
		err = fmt.Errorf("%d of its blocks: %w", lost, pack.ErrLost)
	}
	return err
}

// rebuild only verifies the pack if the order has no target.
func (p *Packer) rebuild(ctx context.Context, o *packpb.Rebuild, pace Pace) error {
	if o.To == nil {
		return p.verify(ctx, o.From, pace)
	}
	if err := errors.Join(shards.Check(o.From), shards.Check(o.To)); err != nil {
		return err
	}
	from := p.packs.Shards(o.From)
	index, err := pack.Open(ctx, shards.IdentityOf(o.From.Pack.Identity), from)
	if err != nil {
		return err
	}
	to := p.packs.Shards(o.To)
	to.LeftOut, to.Failed = p.left, nil
	if p.left.Has(rules.ShardVerify) {
		return pack.RebuildUnverified(ctx, index, int(o.Number), from, to)
	}
	return pack.Rebuild(ctx, index, int(o.Number), pacedShards{from, pace}, pacedStore{to, pace})
}

// identify tries one shard after the other.
func (p *Packer) identify(ctx context.Context, at *packpb.Located) (*packpb.Identity, error) {
	if at.GetPack().GetIdentity() == nil || len(at.Addresses) != len(at.Pack.Shards) {
		return nil, storeapi.ErrInvalid
	}
	from, failures := p.packs.Shards(at), pack.ErrUnreadable
	from.Failed = nil
	for number, address := range at.Addresses {
		if address == "" {
			continue
		}
		id, err := pack.Identify(ctx, at.Pack.Identity.Id, number, from)
		if err == nil {
			return shards.Message(id), nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}
