package pack

import (
	"context"
	"crypto/sha256"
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
	source, buffer := redundant{from, x.Scheme}, make([]byte, unitSize)
	for offset, size := range x.units {
		if _, err := source.read(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		if err := to.WriteShard(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
	}
	return finishShard(ctx, x, shard, to)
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
