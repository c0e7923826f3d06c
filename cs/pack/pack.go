package pack

import (
	"context"
	"errors"
	"fmt"

	"pstorage/cs/chunk"
)

// Limits of the format.
const (
	// MaxDataShards is the largest k.
	MaxDataShards = 8
	// MaxParityShards is the largest m of an erasure code.
	MaxParityShards = 3
	// MaxCopies is the most shards of a pack with k = 1.
	MaxCopies = 16
	// MaxIndexSize is the size of the largest index. An extent takes about 6 bytes of it, and a block
	// that may be compressed 1.5.
	MaxIndexSize = bodyOffset
	// MaxBlocks is the most data blocks in all layers together.
	MaxBlocks = 1 << 19
	// MaxShardSize is the end of the longest shard.
	MaxShardSize = chunk.MaxBlocks * chunk.BlockSize
)

// Errors that callers handle differently. Use errors.Is.
var (
	ErrFormat     = errors.New("unrecognized pack format")
	ErrInvalid    = errors.New("invalid request")
	ErrTooLarge   = errors.New("the chunk is too large for a pack")
	ErrNoLayer    = errors.New("the layer was merged into another before the chunk was packed")
	ErrUnreadable = errors.New("too few shards of the pack can be read")
	ErrMismatch   = errors.New("the data differs from the original")
	// ErrLost is part of an ErrUnreadable that no returning server can end.
	ErrLost = errors.New("the data is lost")
	// ErrDamaged is for Shards to return if some of the requested pages are lost for good. Any other
	// error means that the whole shard is unavailable for now.
	ErrDamaged = errors.New("the shard is damaged")
)

// ShardError is an error with the shard that it is about.
type ShardError struct {
	Shard int
	Err   error
}

func (e *ShardError) Error() string { return fmt.Sprintf("shard %d: %v", e.Shard, e.Err) }
func (e *ShardError) Unwrap() error { return e.Err }

// inShard attributes an error, which may be nil, to a shard.
func inShard(shard int, err error) error {
	if err == nil {
		return nil
	}
	return &ShardError{shard, err}
}

// Scheme is the number of a pack's shards. The pack survives the loss of any Parity of them.
type Scheme struct{ Data, Parity int }

// Shards returns the number of all shards.
func (s Scheme) Shards() int { return s.Data + s.Parity }

func (s Scheme) String() string { return fmt.Sprintf("%d+%d", s.Data, s.Parity) }

func (s Scheme) valid() bool {
	copies := s.Data == 1 && s.Parity >= 0 && s.Parity < MaxCopies
	coded := s.Data >= 2 && s.Data <= MaxDataShards && s.Parity >= 1 && s.Parity <= MaxParityShards
	return copies || coded
}

// Codec is a method of compression.
type Codec uint8

// The codecs. Their values are part of the format.
const (
	Uncompressed Codec = iota
	Zstd
)

// Identity tells a pack from all others.
type Identity struct {
	ID      uint64 // never used again, not even for another attempt at the same pack
	Chunk   chunk.ID
	Version uint64 // of the chunk, when it was sealed
	Scheme  Scheme
}

func (id Identity) String() string { return fmt.Sprintf("pack %d of chunk %v", id.ID, id.Chunk) }

// Span is the layers from Lowest to Highest. It shows each block as the highest of them has it. A
// volume or snapshot reads from layer 0 up to its own. A single layer begins right above the
// previous one, so that it includes the layers of deleted snapshots.
type Span struct{ Lowest, Highest uint32 }

// Source has the blocks of a chunk, or some of them.
type Source interface {
	// Fill looks up the blocks from first on whose code is chunk.Absent, and leaves all others alone.
	// It sets their codes, and stores those with a checksum at their place in data, which has one
	// block for each code. If data is nil, any checksum can stand for a data block.
	Fill(ctx context.Context, span Span, first uint32, codes []uint32, data []byte) error
}

// Stack is a Source that takes each block from the first of its sources that has it. A chunk is
// repacked from a replica that is stacked on its previous pack.
type Stack []Source

// Fill implements Source.
func (s Stack) Fill(ctx context.Context, span Span, first uint32, codes []uint32, data []byte) error {
	for _, source := range s {
		if err := source.Fill(ctx, span, first, codes, data); err != nil {
			return err
		}
	}
	return nil
}

// Shards reads the shards of one pack. Requests are whole pages, never cross a multiple of 1 MiB,
// and may be concurrent.
type Shards interface {
	// ReadShard fills p, or fails. It must verify that the pages are intact, and belong to this place
	// of this shard. A shard that does not exist is an error, and never zeros.
	ReadShard(ctx context.Context, shard int, offset int64, p []byte) error
}

// Store also writes shards, with the same kind of requests.
type Store interface {
	Shards
	// WriteShard does not keep p.
	WriteShard(ctx context.Context, shard int, offset int64, p []byte) error
	// SyncShard makes all writes to a shard durable.
	SyncShard(ctx context.Context, shard int) error
}
