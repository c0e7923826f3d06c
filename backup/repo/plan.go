package repo

import (
	"cmp"
	"context"
	"slices"

	"pstorage/backup"
	"pstorage/blockstore/block"
)

// maxPartialBlocks bounds the memory of a plan. Further blocks are read whole.
const maxPartialBlocks = 1 << 20

// plan lists the blocks that have changed or, without a base, that have data.
type plan struct {
	ranges  []blockRange
	partial []partialBlock // in ascending order
}

// blockRange is a range of block numbers.
type blockRange struct {
	from, to int64
	zero     bool // known to be zeros, so it needs no read
}

// partialBlock is a block of which only some pages have changed.
type partialBlock struct {
	number  int64
	changed bitSet
}

func newPlan(ctx context.Context, s Source) (*plan, error) {
	p, extents := &plan{}, s.Changed
	if s.Base == nil {
		extents = s.Device.Extents
	}
	return p, backup.EachExtent(ctx, extents, 0, s.Device.Size(), func(x block.Extent) error {
		if x.Length == 0 || s.Base == nil && x.Zero || s.Base != nil && !x.Allocated {
			return nil
		}
		from, to := x.Offset/BlockSize, blocksIn(x.Offset+x.Length)
		if x.Zero { // the blocks at its ends may also contain data
			p.addRange(blockRange{from: from, to: blocksIn(x.Offset)})
			p.addRange(blockRange{from: from, to: (x.Offset + x.Length) / BlockSize, zero: true})
		}
		if p.addRange(blockRange{from: from, to: to}); s.Base != nil {
			p.addPages(from, x)
			p.addPages(to-1, x)
		}
		return nil
	})
}

// blocksIn returns the number of blocks that size bytes occupy.
func blocksIn(size int64) int64 { return (size + BlockSize - 1) / BlockSize }

func (p *plan) addRange(r blockRange) {
	last := len(p.ranges) - 1
	if last >= 0 {
		r.from = max(r.from, p.ranges[last].to)
	}
	if last >= 0 && p.ranges[last].to == r.from && p.ranges[last].zero == r.zero {
		p.ranges[last].to = max(r.from, r.to)
	} else if r.from < r.to {
		p.ranges = append(p.ranges, r)
	}
}

// addPages records the pages of one block that an extent touches. A block is recorded with all of
// its changes or not at all, so it is dropped only once the extents have passed it.
func (p *plan) addPages(number int64, x block.Extent) {
	if last := len(p.partial) - 1; last < 0 || p.partial[last].number != number {
		if last >= 0 && p.partial[last].changed.count() > maxPatchPages {
			p.partial = p.partial[:last]
		}
		if len(p.partial) == maxPartialBlocks {
			return
		}
		p.partial = append(p.partial, partialBlock{number: number})
	}
	changed, start := &p.partial[len(p.partial)-1].changed, x.Offset-number*BlockSize
	for page := max(start, 0) / pageSize; page*pageSize < min(start+x.Length, BlockSize); page++ {
		changed.add(uint8(page))
	}
}

// changedPages returns the changed pages of a block, unless it must be read whole.
func (p *plan) changedPages(number int64) (changed bitSet, known bool) {
	i, found := slices.BinarySearchFunc(p.partial, number, func(b partialBlock, n int64) int { return cmp.Compare(b.number, n) })
	if !found {
		return changed, false
	}
	return p.partial[i].changed, true
}

// blocksToRead counts the blocks that are not known to be zeros.
func (p *plan) blocksToRead() (blocks int64) {
	for _, r := range p.ranges {
		if !r.zero {
			blocks += r.to - r.from
		}
	}
	return blocks
}
