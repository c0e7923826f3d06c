package blockstore

import (
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// maxUnflushedRenewals is the number of renewal intervals with cached iSCSI writes and no flush
// after which the holder reports that its initiators do not flush.
const maxUnflushedRenewals = 120

// writeCache applies the attribute write-cache, which decides whether a write may be acknowledged
// before it is durable.
type writeCache struct {
	mode     atomic.Uint32 // the value that requests follow
	changes  uint64        // of mode; only for renewLoop
	flushed  atomic.Uint64 // how many of them a flush has followed
	flushing atomic.Bool
	promise  promise
	indirect atomic.Bool // see Volume.ServesInitiators

	written   atomic.Bool  // an implied FUA was ignored since the last renewal
	unflushed atomic.Int32 // renewals since the last flush that found written set
}

// open takes the attribute from a grant. If writes must be durable, those that an earlier holder
// may have cached are flushed as after a change.
func (c *writeCache) open(granted *metapb.OpenReply) {
	mode := granted.File.Effective.GetWriteCache()
	c.mode.Store(mode)
	c.promise.open(granted.File.Promise, mode == 0 && granted.File.Target != "")
	if !granted.WasClean && metapb.WritesThrough(mode, granted.File.Target != "") {
		c.changes++
	}
}

// bypassedBy reports whether a change must be durable when it is acknowledged.
func (c *writeCache) bypassedBy(r *block.Request) bool {
	return c.mustBeDurable(r) || c.promise.binding.Load() && r.Flags&internal == 0
}

// mustBeDurable is bypassedBy without regard to a promise.
func (c *writeCache) mustBeDurable(r *block.Request) bool {
	switch mode := c.mode.Load(); {
	case mode == metapb.WriteCacheOff && r.Flags&internal == 0:
		return true
	case mode == metapb.WriteCacheOn && r.Flags&block.ImpliedFUA != 0:
		return false
	}
	return r.Flags&block.FUA != 0
}

// observe notes whether users ask for durability.
func (c *writeCache) observe(r *block.Request) {
	if changesData(r) && r.Flags&internal == 0 && r.Err == nil && c.mode.Load() != metapb.WriteCacheOff {
		indirect := c.indirect.Load() && c.mode.Load() == 0
		c.promise.observe(indirect || c.mustBeDurable(r), indirect || r.Flags&block.ImpliedFUA != 0)
	}
	switch {
	case c.mode.Load() != metapb.WriteCacheOn || r.Flags&internal != 0:
	case r.Flags&block.ImpliedFUA != 0:
		c.written.Store(true)
	case r.Op == block.Flush || r.Flags&block.FUA != 0:
		c.unflushed.Store(0)
	}
}

// report adds the state of the cache to a renewal.
func (c *writeCache) report(h *metapb.Held) {
	if c.written.Swap(false) {
		c.unflushed.Add(1)
	}
	h.WriteCache = new(c.mode.Load())
	if c.flushed.Load() != c.changes {
		*h.WriteCache = metapb.WriteCacheOn // any earlier write may still be cached
	}
	h.Promise = new(c.promise.number.Load())
	h.NeverFlushed = c.unflushed.Load() >= maxUnflushedRenewals
}

// setWriteCache applies the effective attributes of a renewal. It confirms a change after a flush.
// That flush need not wait for the writes in flight, because decideWrite repeats them durably.
func (v *Volume) setWriteCache(a *metapb.Attributes) {
	c, mode := &v.writeCache, a.GetWriteCache()
	if c.mode.Swap(mode) != mode {
		c.changes++
		c.unflushed.Store(0)
	}
	if changes := c.changes; c.flushed.Load() != changes && !c.flushing.Swap(true) {
		v.c.wg.Go(func() {
			defer c.flushing.Store(false)
			if exceptLoss(v.do(v.ctx, &block.Request{Op: block.Flush})) == nil { // otherwise the next renewal tries again
				c.flushed.Store(changes)
				v.c.renewSoon()
			}
		})
	}
}

// WritesThrough reports whether the attribute write-cache is off, so that every write is durable.
func (v *Volume) WritesThrough() bool { return v.writeCache.mode.Load() == metapb.WriteCacheOff }

// ServesInitiators sets whether the following writes are made for requests that all have FUA, by
// a layer that flushes instead of passing the flag on. They then neither prevent nor end a promise.
func (v *Volume) ServesInitiators(yes bool) { setFlag(&v.writeCache.indirect, yes) }
