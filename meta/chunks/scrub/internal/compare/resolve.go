package compare

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// Resolve gives recorded blocks the version that was found on one server. A block that a client has
// overwritten since stays as it is. The record changes last, so a failed call can be repeated.
func (c *Comparer) Resolve(ctx context.Context, in *scrubpb.ResolveRequest) error {
	x := &comparison{Comparer: c, key: fsm.ChunkKey{File: in.Chunk.GetFile(), Index: in.Chunk.GetIndex()}, options: Options{TakeOver: true}}
	return ignoreDeleted(x.locked(ctx, func(ctx context.Context) error {
		chosen, err := x.choose(in)
		if err != nil || len(chosen) == 0 {
			return err
		}
		if err := x.rewriteUndecided(ctx, chosen, in.Server); err != nil {
			return err
		}
		rest := &scrubpb.Divergence{Chunk: x.id(), Unsaved: x.recorded.Unsaved}
		rest.Blocks = slices.DeleteFunc(slices.Clone(x.recorded.Blocks), func(b *block) bool { return slices.Contains(chosen, b) })
		if err := x.commit(ctx, rest, true); err != nil {
			return err
		}
		x.report("divergence-resolved", fmt.Sprintf("the version of chunk server %d was chosen for", in.Server), chosen)
		if len(rest.Blocks) > 0 {
			return nil
		}
		return x.compare(ctx) // checks the result, and saves blocks that had exceeded the limit
	}))
}

// choose returns the requested blocks that are still recorded, from the lowest layer up.
func (x *comparison) choose(in *scrubpb.ResolveRequest) (chosen []*block, err error) {
	if len(x.chunk.Syncing) > 0 { // the new replica may have pulled the blocks already
		return nil, errChanged
	}
	for _, b := range x.recorded.GetBlocks() {
		if !slices.ContainsFunc(in.Blocks, func(r *scrubpb.Range) bool { return at(r)(b) }) {
			continue
		}
		if b.FoundOn(in.Server) == nil {
			return nil, fmt.Errorf("chunk server %d had no version of the block at offset %d: %w", in.Server, x.offset(b.Number), fsm.ErrInvalid)
		}
		chosen = append(chosen, b)
	}
	slices.SortStableFunc(chosen, func(a, b *block) int { return cmp.Compare(a.Layer, b.Layer) })
	return chosen, nil
}

// rewriteUndecided skips the records that are outdated: a client is known to have written the
// block, if only with the bytes of a rejected version (R22replace), or a merge has put a newer one
// over it.
func (x *comparison) rewriteUndecided(ctx context.Context, chosen []*block, server uint32) error {
	undecided, err := x.recheck(ctx)
	for i := 0; i < len(chosen) && err == nil; i++ {
		keep := chosen[i].FoundOn(server)
		if slices.ContainsFunc(undecided, func(b *block) bool { return slices.Contains(b.Versions, keep) }) {
			err = x.rewrite(ctx, chosen[i], keep)
		}
	}
	return err
}

func (x *comparison) rewrite(ctx context.Context, b *block, keep *scrubpb.Divergence_Version) error {
	position := x.position(b)
	m := &scrubpb.Rewrite{Chunk: x.id(), Version: x.chunk.Version, Layer: position.Layer, Block: b.Number, Content: keep.Content, Clone: x.file.Parent != nil}
	for _, v := range b.Versions {
		if v != keep {
			m.Replaces = append(m.Replaces, v.Digest)
		}
	}
	return x.quietly(ctx, []*scrubpb.Range{position}, func(ctx context.Context) error {
		var g errgroup.Group
		for _, server := range x.chunk.Insync {
			g.Go(func() error { return x.send(ctx, server, m) })
		}
		return g.Wait()
	})
}

func (x *comparison) send(ctx context.Context, server uint32, m *scrubpb.Rewrite) error {
	s, err := x.session(server)
	if err != nil {
		return err
	}
	_, err = s.Do(ctx, &metapb.Command{Command: &metapb.Command_Rewrite{Rewrite: m}}, stall)
	return err
}
