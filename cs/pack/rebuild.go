package pack

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
)

// Rebuild writes one shard of a pack to a new place. It copies the pages that it can read from that
// shard, and decodes the others. If it succeeds, the new shard is durable (ShardDurable), and was
// read back with the digest of the original (ShardVerify).
func Rebuild(ctx context.Context, x *Index, shard int, from Shards, to Store) error {
	err := RebuildUnverified(ctx, x, shard, from, to)
	if err == nil {
		err = checkShard(ctx, x, shard, to)
	}
	if err != nil {
		return fmt.Errorf("rebuild shard %d of %v: %w", shard, x.Identity, err)
	}
	return nil
}

// RebuildUnverified is Rebuild without reading the shard back. On its own it violates ShardVerify,
// and is only for planted bugs.
func RebuildUnverified(ctx context.Context, x *Index, shard int, from Shards, to Store) error {
	if shard < 0 || shard >= x.Scheme.Shards() {
		return fmt.Errorf("%w: the scheme is %v", ErrInvalid, x.Scheme)
	}
	err := copyBody(ctx, x, shard, from, to)
	// A damaged page has passed its CRC (SelfCheck). Find its shard by leaving out each in turn.
	for i := 0; i < x.Scheme.Shards() && errors.Is(err, ErrMismatch) && ctx.Err() == nil; i++ {
		if copyBody(ctx, x, shard, excluding{from, (shard + i) % x.Scheme.Shards()}, to) == nil {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	return finishShard(ctx, x, shard, to)
}

// excluding treats one shard as damaged.
type excluding struct {
	Shards
	suspect int
}

func (e excluding) ReadShard(ctx context.Context, shard int, offset int64, p []byte) error {
	if shard == e.suspect {
		return ErrDamaged
	}
	return e.Shards.ReadShard(ctx, shard, offset, p)
}

// copyBody writes the body of a shard, and compares it with the digest of the original.
func copyBody(ctx context.Context, x *Index, shard int, from Shards, to Store) error {
	source, buffer, body := redundant{shards: from, scheme: x.Scheme}, make([]byte, unitSize), sha256.New()
	for offset, size := range x.units {
		if _, err := source.read(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		if err := to.WriteShard(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		body.Write(buffer[:size])
	}
	return x.checkDigest(shard, body)
}

func checkShard(ctx context.Context, x *Index, shard int, shards Shards) error {
	body, buffer := sha256.New(), make([]byte, unitSize)
	for offset, size := range x.units {
		if err := shards.ReadShard(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		body.Write(buffer[:size])
	}
	if err := x.checkDigest(shard, body); err != nil {
		return err
	}
	return checkIndex(ctx, x, shard, shards)
}
