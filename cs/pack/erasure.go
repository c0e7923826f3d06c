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

// redundant reads the pages of a shard, from the other shards if necessary.
type redundant struct {
	shards Shards
	scheme Scheme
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
	if units := d.gather(ctx, shard, offset, len(p)); units != nil {
		required := make([]bool, len(units))
		required[shard] = true
		err := d.scheme.code().ReconstructSome(units, required)
		copy(p, units[shard])
		return err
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

// gather reads the same range from other shards until k have delivered it. It returns nil if fewer
// have. It begins after the missing shard, which spreads the load when several are missing.
func (d decoding) gather(ctx context.Context, missing int, offset int64, length int) [][]byte {
	units := make([][]byte, d.scheme.Shards())
	var untried []int
	for i := 1; i < len(units); i++ {
		untried = append(untried, (missing+i)%len(units))
	}
	for needed := d.scheme.Data; needed > 0; {
		if len(untried) == 0 || ctx.Err() != nil {
			return nil
		}
		batch := untried[:min(needed, len(untried))]
		untried = untried[len(batch):]
		_ = concurrently(len(batch), func(i int) error {
			if p := make([]byte, length); d.try(ctx, batch[i], offset, p) {
				units[batch[i]] = p
			}
			return nil
		})
		for _, shard := range batch {
			if units[shard] != nil {
				needed--
			}
		}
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
