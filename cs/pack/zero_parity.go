package pack

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"math/big"
	"slices"
	"sync"
	"sync/atomic"
)

// The parity of blocks that contain their own CRC can have the CRC of zeros. If a disk zeroes it,
// it passes its checksum, and so does the wrong block that is decoded from it. But the parity of
// equal blocks can really be zero. So a zero sector of parity beside nonzero sectors of other
// shards is suspect. It is used only if the digest of its shard confirms it.

const sectorSize = 512

var errZeroParity = fmt.Errorf("%w: its parity has zeros that its digest does not confirm", ErrDamaged)

func isZeroSector(p []byte) bool { return [sectorSize]byte(p) == [sectorSize]byte{} }

// suspects returns the parity shards that have a suspect sector. Units that were not read are nil.
func (s Scheme) suspects(units [][]byte) (shards []int) {
	for shard := s.Data; shard < len(units); shard++ {
		for at := 0; at < len(units[shard]); at += sectorSize {
			if isZeroSector(units[shard][at:]) && slices.ContainsFunc(units, func(u []byte) bool { return u != nil && !isZeroSector(u[at:]) }) {
				shards = append(shards, shard)
				break
			}
		}
	}
	return shards
}

// gatherTrusted is gather without unconfirmed zeros. It tries spare shards first.
func (d decoding) gatherTrusted(ctx context.Context, missing int, offset int64, scratch []byte) [][]byte {
	units := d.gather(ctx, missing, offset, scratch, nil)
	suspects := d.scheme.suspects(units)
	if d.zeros == nil || suspects == nil {
		return units
	}
	if units = d.gather(ctx, missing, offset, scratch, suspects); units != nil && d.scheme.suspects(units) == nil {
		return units
	}
	var refused []int
	for {
		units, before := d.gather(ctx, missing, offset, scratch, refused), len(refused)
		for _, shard := range d.scheme.suspects(units) {
			if d.failures[shard] = d.zeros.confirm(ctx, d.shards, shard, offset, units[shard]); d.failures[shard] != nil {
				refused = append(refused, shard)
			}
		}
		if len(refused) == before {
			return units
		}
	}
}

// zeroCheck confirms zeros for one Reader. The next one may find a refuted shard rebuilt.
type zeroCheck struct {
	index   *Index
	refuted [MaxParityShards]atomic.Bool
}

// confirm fails unless all zero sectors in a part of a parity shard were written as zeros.
func (c *zeroCheck) confirm(ctx context.Context, shards Shards, shard int, offset int64, p []byte) error {
	parity := shard - c.index.Scheme.Data
	if c.refuted[parity].Load() {
		return errZeroParity
	}
	c.index.zeros[parity].CompareAndSwap(nil, &zeroMap{body: sha256.New()})
	known := c.index.zeros[parity].Load()
	switch err := known.complete(ctx, c.index, shards, shard); {
	case errors.Is(err, ErrMismatch), errors.Is(err, ErrLost):
		c.refuted[parity].Store(true)
		return errZeroParity
	case err != nil:
		return errors.New(err.Error()) // an outage, even if it wraps the damage of some shard
	}
	for at := 0; at < len(p); at += sectorSize {
		if isZeroSector(p[at:]) && known.sectors.Bit((int(offset-bodyOffset)+at)/sectorSize) == 0 {
			return errZeroParity
		}
	}
	return nil
}

// zeroMap has the zero sectors of a shard's body. It never changes once it is complete.
type zeroMap struct {
	mu      sync.Mutex
	hashed  atomic.Int64 // bytes; all of them only if the digest matches
	body    hash.Hash
	sectors big.Int
}

// complete reads the rest of the shard. If it runs out of time, the next call continues.
func (z *zeroMap) complete(ctx context.Context, x *Index, shards Shards, shard int) error {
	source, size := redundant{shards: shards, scheme: x.Scheme}, x.layout().bodySize()
	for at := z.hashed.Load(); at < size; at = z.hashed.Load() {
		unit := make([]byte, min(unitSize, size-at))
		if _, err := source.read(ctx, shard, bodyOffset+at, unit); err != nil {
			return err
		}
		if err := z.add(x, shard, at, unit); err != nil {
			return err
		}
	}
	return nil
}

// add adds the next unit, unless another reader has. After a wrong digest, the map starts over.
func (z *zeroMap) add(x *Index, shard int, at int64, unit []byte) error {
	z.mu.Lock()
	defer z.mu.Unlock()
	if at != z.hashed.Load() {
		return nil
	}
	z.body.Write(unit)
	for i := 0; i < len(unit); i += sectorSize {
		if isZeroSector(unit[i:]) {
			z.sectors.SetBit(&z.sectors, (int(at)+i)/sectorSize, 1)
		}
	}
	end := at + int64(len(unit))
	if end == x.layout().bodySize() && x.checkDigest(shard, z.body) != nil {
		z.body.Reset()
		z.sectors.SetInt64(0)
		z.hashed.Store(0)
		return ErrMismatch
	}
	z.hashed.Store(end)
	return nil
}
