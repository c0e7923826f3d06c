package cache

import (
	"math"
	"sync"

	"pstorage/blockstore/block"
)

// Hit is a read whose blocks are all in the cache. Its slots are not evicted until it is passed to
// exactly one of Cache.Release, Cache.Fetch and Cache.Warm. The caller must not use it afterward.
type Hit struct {
	extent
	c      *Cache
	owner  any
	data   []byte
	skip   int  // where data begins in the first block
	length int  // of the whole blocks
	served bool // data is filled
}

var hitPool = sync.Pool{New: func() any { return new(Hit) }}

// Lookup returns a Hit for the data at an offset of the volume, if the cache has all blocks that
// the range touches. Otherwise the caller reads from the cluster, and passes the data to Fill if
// the cache wants it. The owner identifies the read to the caller.
func (v *Volume) Lookup(data []byte, offset int64, owner any) (h *Hit, a Admission) {
	c, length, skip := v.c, int64(len(data)), offset%block.Size
	whole := wholeBlocks(skip + length)
	c.mu.Lock()
	defer c.mu.Unlock()
	sequential := v.streams.sequential(offset, length)
	switch {
	case c.stopped || c.stalled > 0 || v.generation == nil || length == 0 || whole > maxTransfer:
	case v.has(offset, length):
		h = hitPool.Get().(*Hit)
		h.c, h.owner, h.data, h.skip, h.length = c, owner, data, int(skip), int(whole)
		v.pin(h, offset, !sequential)
		return h, a
	case sequential:
		c.stats.SequentialBytes += length
	default:
		a = v.admit(offset, length)
	}
	c.count(len(data), false)
	return nil, a
}

// has reports whether all blocks that a range touches are valid and can take another reader.
// Cache.mu is held.
func (v *Volume) has(offset, length int64) bool {
	x := &v.c.index
	for unit, touched := range units(offset, length) {
		place, ok := x.places[key{v.generation.number, unit}]
		if !ok || x.slots[place].valid&touched != touched || x.slots[place].readers == math.MaxUint8 {
			return false
		}
	}
	return true
}

// pin locates the blocks of a hit, and keeps their slots from being evicted. used: the read is a
// reason to keep them longer. Cache.mu is held.
func (v *Volume) pin(h *Hit, offset int64, used bool) {
	x := &v.c.index
	for unit, touched := range units(offset, int64(len(h.data))) {
		p := piece{x.places[key{v.generation.number, unit}], touched}
		s := &x.slots[p.place]
		s.readers++
		s.used = s.used || used
		h.pieces, h.sums = append(h.pieces, p), append(h.sums, x.sumsOf(p)...)
	}
	v.c.jobs.Add(1)
}

// unpin ends a hit. mu is held.
func (c *Cache) unpin(h *Hit) {
	for _, p := range h.pieces {
		c.index.slots[p.place].readers--
	}
	*h = Hit{extent: extent{h.pieces[:0], h.sums[:0]}}
	hitPool.Put(h)
	c.jobs.Done()
}

// count counts a read that the cache has served, or that goes to the cluster. mu is held.
func (c *Cache) count(length int, served bool) {
	if served {
		c.stats.Hits++
		c.stats.HitBytes += int64(length)
	} else {
		c.stats.Misses++
		c.stats.MissBytes += int64(length)
	}
}

// Owner returns the value that was passed to Lookup.
func (h *Hit) Owner() any { return h.owner }

// Copy fills the read's data from the page cache, without waiting for the SSD. If it returns false,
// the content of the data is undefined.
func (h *Hit) Copy() bool {
	buffer := h.data
	if len(buffer) != h.length {
		j := newJob(h.length)
		defer j.release()
		buffer = j.buffer
	}
	for at, part := range h.runs(buffer) {
		if !h.c.pager.ReadResident(part, at) {
			return false
		}
	}
	if h.served = h.verify(buffer) == nil; h.served && len(h.data) != h.length {
		copy(h.data, buffer[h.skip:])
	}
	return h.served
}

// Release ends hits. Those that were not copied count as misses.
func (c *Cache) Release(hits []*Hit) {
	if len(hits) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range hits {
		c.count(len(h.data), h.served)
		c.unpin(h)
	}
}
