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
	if err := rebuild(ctx, x, shard, redundant{from, x.Scheme}, to); err != nil {
		return fmt.Errorf("rebuild shard %d of %v: %w", shard, x.Identity, err)
	}
	return nil
}

func rebuild(ctx context.Context, x *Index, shard int, from redundant, to Store) error {
	if shard < 0 || shard >= x.Scheme.Shards() {
		return fmt.Errorf("%w: the scheme is %v", ErrInvalid, x.Scheme)
	}
	buffer := make([]byte, unitSize)
	for offset, size := range x.units {
		if _, err := from.read(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		if err := to.WriteShard(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
	}
	if err := finishShard(ctx, x, shard, to); err != nil {
		return err
	}
	body := sha256.New()
	for offset, size := range x.units {
		if err := to.ReadShard(ctx, shard, offset, buffer[:size]); err != nil {
			return err
		}
		body.Write(buffer[:size])
	}
	if err := x.checkDigest(shard, body); err != nil {
		return err
	}
	return checkIndex(ctx, x, shard, to)
}
