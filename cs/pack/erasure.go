package pack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/reedsolomon"

	"pstorage/internal/fanout"
)

// codes has a reedsolomon.Encoder for each Scheme in use. They cache their inverted matrices.
var codes sync.Map

// code returns the erasure code of a valid scheme.
func (s Scheme) code() reedsolomon.Encoder {
	code, ok := codes.Load(s)
	if !ok {
		code, _ = codes.LoadOrStore(s, must(reedsolomon.New(s.Data, s.Parity, reedsolomon.WithMaxGoroutines(1))))
	}
	return code.(reedsolomon.Encoder)
}

// reconstruct decodes a missing shard's part of a stripe into p.
func (s Scheme) reconstruct(units [][]byte, missing int, p []byte) error {
	required := make([]bool, len(units))
	units[missing], required[missing] = p[:0], true // the library uses this memory
	err := s.code().ReconstructSome(units, required)
	copy(p, units[missing])
	return err
}

// scratches has the memory for the K shards that a part of another is decoded from.
var scratches = sync.Pool{New: func() any { return new([]byte) }}

// redundant reads the pages of a shard, from the other shards if necessary.
type redundant struct {
	shards Shards
	scheme Scheme
	zeros  *zeroCheck // nil if the caller verifies the result as a whole
}

// read fills p, which is whole pages within one unit. decoded: not all of it came from the shard
// itself.
func (r redundant) read(ctx context.Context, shard int, offset int64, p []byte) (decoded bool, err error) {
	own := r.shards.ReadShard(ctx, shard, offset, p)
	if own == nil {
		return false, nil
	}
	d := decoding{r, make([]error, r.scheme.Shards())}
	d.failures[shard] = own
	return true, d.decode(ctx, shard, offset, p)
}

// decoding is a read whose own shard has failed.
type decoding struct {
	redundant
	failures []error // the latest of each shard
}

func isOutage(err error) bool { return err != nil && !errors.Is(err, ErrDamaged) }

// try reads from a shard, unless that has been unavailable: each attempt may take a timeout.
func (d decoding) try(ctx context.Context, shard int, offset int64, p []byte) bool {
	if !isOutage(d.failures[shard]) {
		d.failures[shard] = d.shards.ReadShard(ctx, shard, offset, p)
	}
	return d.failures[shard] == nil
}

func (d decoding) decode(ctx context.Context, shard int, offset int64, p []byte) error {
	scratch := scratches.Get().(*[]byte)
	defer scratches.Put(scratch)
	*scratch = slices.Grow((*scratch)[:0], d.scheme.Data*len(p))
	if units := d.gatherTrusted(ctx, shard, offset, (*scratch)[:d.scheme.Data*len(p)]); units != nil {
		return d.scheme.reconstruct(units, shard, p)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	available := slices.DeleteFunc(slices.Clone(d.failures), isOutage)
	hopeless := len(available) < d.scheme.Data && isOutage(d.failures[shard])
	if len(p) == pageSize || hopeless {
		return unreadable(d.scheme, offset, d.failures)
	}
	// The damage may be in different pages of each shard.
	half := len(p) / pageSize / 2 * pageSize
	for _, part := range [][]byte{p[:half], p[half:]} {
		if !d.try(ctx, shard, offset, part) {
			if err := d.decode(ctx, shard, offset, part); err != nil {
				return err
			}
		}
		offset += int64(half)
	}
	return nil
}

// gather reads the same range from other shards until K have delivered it, each into a Kth of
// scratch. It returns nil if fewer have. It begins after the missing shard, which spreads the load
// when several are missing.
func (d decoding) gather(ctx context.Context, missing int, offset int64, scratch []byte, skip []int) [][]byte {
	units := make([][]byte, d.scheme.Shards())
	var untried []int
	for i := 1; i < len(units); i++ {
		if shard := (missing + i) % len(units); !slices.Contains(skip, shard) {
			untried = append(untried, shard)
		}
	}
	for free := slices.Collect(slices.Chunk(scratch, len(scratch)/d.scheme.Data)); len(free) > 0; {
		if len(untried) == 0 || ctx.Err() != nil {
			return nil
		}
		batch := untried[:min(len(free), len(untried))]
		untried = untried[len(batch):]
		_ = concurrently(len(batch), func(i int) error {
			if d.try(ctx, batch[i], offset, free[i]) {
				units[batch[i]], free[i] = free[i], nil
			}
			return nil
		})
		free = slices.DeleteFunc(free, func(p []byte) bool { return p == nil })
	}
	return units
}

func unreadable(scheme Scheme, offset int64, failures []error) error {
	err := fmt.Errorf("%w at offset %d, where %d of %d are needed", ErrUnreadable, offset, scheme.Data, scheme.Shards())
	if !slices.ContainsFunc(failures, isOutage) {
		err = fmt.Errorf("%w: %w", ErrLost, err)
	}
	for shard, failure := range failures {
		if failure != nil {
			err = fmt.Errorf("%w; %w", err, inShard(shard, failure))
		}
	}
	return err
}

// maxConcurrent bounds the goroutines of one step. It covers all shards of an erasure code.
const maxConcurrent = 16

// concurrently calls do for 0 to n-1, and returns the error of the lowest that has failed.
func concurrently(n int, do func(i int) error) error { return fanout.Run(n, maxConcurrent, do) }
