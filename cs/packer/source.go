package packer

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/shards"
	"pstorage/cs/storeapi"
)

// ownBlocks is the pack.Source of a replica's own layers. Its calls must not be concurrent.
type ownBlocks struct {
	engine  Engine
	id      chunk.ID
	version uint64
	buffer  []byte
}

// Fill implements pack.Source.
func (o *ownBlocks) Fill(_ context.Context, span pack.Span, first uint32, codes []uint32, data []byte) (err error) {
	from, to := slices.Index(codes, chunk.Absent), len(codes)
	if from < 0 {
		return nil
	}
	for codes[to-1] != chunk.Absent {
		to--
	}
	a := storeapi.Access{Version: o.version, Layer: span.Highest, Below: span.Highest - span.Lowest, Peer: true, Own: true}
	own, off, length := make([]uint32, to-from), (first+uint32(from))*chunk.BlockSize, uint32(to-from)*chunk.BlockSize
	if data == nil {
		err = o.engine.Table(o.id, a, off, length, own, true)
	} else {
		o.buffer, err = o.engine.ReadLayer(o.id, a, off, length, own, o.buffer[:0])
	}
	if err != nil {
		return err
	}
	rest := o.buffer
	for i, code := range own {
		wanted := codes[from+i] == chunk.Absent
		if wanted {
			codes[from+i] = code
		}
		if data == nil || !chunk.HasData(code) {
			continue
		}
		if wanted {
			copy(data[(from+i)*chunk.BlockSize:], rest[:chunk.BlockSize])
		}
		rest = rest[chunk.BlockSize:]
	}
	return nil
}

// pacedSource waits before each read.
type pacedSource struct {
	pack.Source
	pace Pace
}

// Fill implements pack.Source.
func (s pacedSource) Fill(ctx context.Context, span pack.Span, first uint32, codes []uint32, data []byte) error {
	wanted := 0
	for _, code := range codes {
		if code == chunk.Absent && data != nil {
			wanted += chunk.BlockSize
		}
	}
	if err := s.pace(wanted); err != nil {
		return err
	}
	return s.Source.Fill(ctx, span, first, codes, data)
}

// pacedShards waits before each read.
type pacedShards struct {
	pack.Shards
	pace Pace
}

// ReadShard implements pack.Shards.
func (s pacedShards) ReadShard(ctx context.Context, shard int, offset int64, p []byte) error {
	if err := s.pace(len(p)); err != nil {
		return err
	}
	return s.Shards.ReadShard(ctx, shard, offset, p)
}

// watchedShards notes whether a disk has failed a read.
type watchedShards struct {
	pack.Shards
	ioErrors atomic.Bool
}

// ReadShard implements pack.Shards.
func (s *watchedShards) ReadShard(ctx context.Context, shard int, offset int64, p []byte) error {
	err := s.Shards.ReadShard(ctx, shard, offset, p)
	if errors.Is(err, shards.ErrIO) {
		s.ioErrors.Store(true)
	}
	return err
}

// pacedStore waits before each read. Writes are paced by the reads that they result from.
type pacedStore struct {
	pack.Store
	pace Pace
}

// ReadShard implements pack.Shards.
func (s pacedStore) ReadShard(ctx context.Context, shard int, offset int64, p []byte) error {
	return pacedShards{s.Store, s.pace}.ReadShard(ctx, shard, offset, p)
}
