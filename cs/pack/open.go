package pack

import (
	"context"
	"errors"
	"fmt"
)

// Open reads the index of a pack from any of its shards.
func Open(ctx context.Context, id Identity, shards Shards) (*Index, error) {
	if !id.Scheme.valid() {
		return nil, fmt.Errorf("%v: %w: unsupported scheme %v", id, ErrInvalid, id.Scheme)
	}
	copies := Scheme{1, id.Scheme.Shards() - 1}
	failures, damaged := make([]error, copies.Shards()), false
	for i := range failures {
		shard := int((id.ID + uint64(i)) % uint64(len(failures))) // every shard serves some of the packs
		x, err := readIndex(ctx, id, shard, shards)
		if err == nil {
			return x, nil
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%v: %w", id, ctx.Err())
		}
		failures[shard], damaged = err, damaged || errors.Is(err, ErrDamaged)
	}
	if damaged {
		if x, err := pieceIndex(ctx, id, redundant{shards: shards, scheme: copies}); err == nil {
			return x, nil
		}
	}
	return nil, fmt.Errorf("the index of %v: %w", id, unreadable(copies, 0, failures))
}

// readIndex reads the index of one shard.
func readIndex(ctx context.Context, id Identity, shard int, shards Shards) (*Index, error) {
	x, number, err := loadIndex(id, func(offset int64, p []byte) error { return shards.ReadShard(ctx, shard, offset, p) })
	if err == nil && number != shard {
		return nil, fmt.Errorf("%w: found shard %d instead", ErrMismatch, number)
	}
	return x, err
}

// pieceIndex takes each page of the index from any shard in which it is intact.
func pieceIndex(ctx context.Context, id Identity, copies redundant) (*Index, error) {
	x, _, err := loadIndex(id, func(offset int64, p []byte) error {
		_, err := copies.read(ctx, 0, offset, p)
		return err
	})
	return x, err
}

func loadIndex(id Identity, read func(offset int64, p []byte) error) (x *Index, shard int, err error) {
	if x, shard, err = decodeFrom(read); err == nil && x.Identity != id {
		return nil, 0, fmt.Errorf("%w: found %v, version %d, scheme %v instead", ErrMismatch, x.Identity, x.Version, x.Scheme)
	}
	return x, shard, err
}

func decodeFrom(read func(offset int64, p []byte) error) (x *Index, shard int, err error) {
	p := make([]byte, pageSize)
	if err := read(0, p); err != nil {
		return nil, 0, err
	}
	h, err := decodeHeader(p)
	if err != nil {
		return nil, 0, err
	}
	if h.Length > pageSize {
		p = append(p, make([]byte, roundUp(int64(h.Length), pageSize)-pageSize)...)
		if err := read(pageSize, p[pageSize:]); err != nil {
			return nil, 0, err
		}
	}
	return DecodeIndex(p)
}

// Identify reads the identity of a pack, of which only the ID is known, from one shard.
func Identify(ctx context.Context, id uint64, shard int, shards Shards) (Identity, error) {
	x, number, err := decodeFrom(func(offset int64, p []byte) error { return shards.ReadShard(ctx, shard, offset, p) })
	if err != nil {
		return Identity{}, err
	}
	if x.ID != id || number != shard {
		return Identity{}, fmt.Errorf("%w: found shard %d of %v instead", ErrMismatch, number, x.Identity)
	}
	return x.Identity, nil
}
