package pack

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"slices"
)

// verify checks a new pack by the code that readers use, and returns its index as they get it.
func verify(ctx context.Context, spec *Spec, written *Index, source Source, shards Shards) (*Index, error) {
	if err := Check(ctx, written, shards); err != nil {
		return nil, err
	}
	x, err := Open(ctx, spec.Identity, shards)
	if err != nil {
		return nil, err
	}
	r := NewReader(x, shards)
	if err := compareTables(ctx, spec, source, r); err != nil {
		return nil, err
	}
	return x, compareBlocks(ctx, spec, source, r)
}

func compareTables(ctx context.Context, spec *Spec, source Source, r *Reader) error {
	want, got := make([]uint32, spec.Blocks), make([]uint32, spec.Blocks)
	for _, layer := range spec.Layers {
		clear(want)
		clear(got)
		if err := source.Fill(ctx, spec.span(layer), 0, want, nil); err != nil {
			return fmt.Errorf("read the table of layer %d: %w", layer, err)
		}
		if err := r.Fill(ctx, spec.span(layer), 0, got, nil); err != nil {
			return err
		}
		if !slices.EqualFunc(want, got, func(a, b uint32) bool { return kindOf(a) == kindOf(b) }) {
			return fmt.Errorf("the table of layer %d: %w", layer, ErrMismatch)
		}
	}
	return nil
}

// compareBlocks compares bytes, since equal checksums do not mean equal data (R23).
func compareBlocks(ctx context.Context, spec *Spec, source Source, r *Reader) error {
	want, got := newWindow(), newWindow()
	for b := range r.index.batches {
		if err := want.load(ctx, spec, source, b); err != nil {
			return err
		}
		got.first = want.first
		if err := r.readTogether(ctx, got, b.blocks); err != nil {
			return err
		}
		for i, p := range b.blocks {
			if !bytes.Equal(got.block(p.block), want.block(p.block)) {
				return fmt.Errorf("block %d of layer %d: %w", p.block, b.layers[i], ErrMismatch)
			}
		}
	}
	return nil
}

// Check reads all shards of a pack. It fails unless each is as it was written, and the parity
// shards restore data shards. A ShardError names a shard to be rebuilt without reading it.
func Check(ctx context.Context, x *Index, shards Shards) error {
	count := x.Scheme.Shards()
	buffer, hashes := make([]byte, count*unitSize), make([]hash.Hash, count)
	for shard := range hashes {
		hashes[shard] = sha256.New()
	}
	var wrongParity error // reported last, since a digest tells which shard is the cause
	for offset, size := range x.units {
		units := split(buffer, count, size)
		err := concurrently(count, func(shard int) error {
			if err := shards.ReadShard(ctx, shard, offset, units[shard]); err != nil {
				return inShard(shard, err)
			}
			hashes[shard].Write(units[shard])
			return nil
		})
		if err != nil {
			return err
		}
		if !decodes(x.Scheme, units) {
			wrongParity = fmt.Errorf("the parity at offset %d: %w", offset, ErrMismatch)
		}
	}
	return cmp.Or(concurrently(count, func(shard int) error {
		return cmp.Or(x.checkDigest(shard, hashes[shard]), checkIndex(ctx, x, shard, shards))
	}), wrongParity)
}

// units yields the offset and the size of each unit in a shard.
func (x *Index) units(yield func(offset int64, size int) bool) {
	end := bodyOffset + x.layout().bodySize()
	for offset := int64(bodyOffset); offset < end; offset += unitSize {
		if !yield(offset, int(min(unitSize, end-offset))) {
			return
		}
	}
}

// decodes reports whether the last k units of a row restore the others. Then they are a code word,
// and any k units do.
func decodes(scheme Scheme, units [][]byte) bool {
	restored := slices.Clone(units)
	clear(restored[:scheme.Parity])
	return scheme.code().Reconstruct(restored) == nil && slices.EqualFunc(restored[:scheme.Parity], units[:scheme.Parity], bytes.Equal)
}

func (x *Index) checkDigest(shard int, body hash.Hash) error {
	if !bytes.Equal(body.Sum(nil), x.digests[shard][:]) {
		return inShard(shard, ErrMismatch)
	}
	return nil
}

func checkIndex(ctx context.Context, x *Index, shard int, shards Shards) error {
	want := x.encode(shard)
	got := make([]byte, len(want))
	err := shards.ReadShard(ctx, shard, 0, got)
	if err == nil && !bytes.Equal(got, want) {
		err = ErrMismatch
	}
	if err != nil {
		return inShard(shard, fmt.Errorf("its index: %w", err))
	}
	return nil
}
