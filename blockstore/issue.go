package blockstore

import (
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

// startFragment hands a new fragment to its chunk.
func (v *Volume) startFragment(b *batch, f *fragment) {
	ch := f.ch
	ch.mu.Lock()
	if ch.lockOrQueue(f, !f.rangeLocked && !v.opt.leftOut.Has(rules.R3)) {
		var ready fragmentList
		ready.push(f)
		v.issueAll(b, ch, &ready)
	}
	ch.mu.Unlock()
}

// issueAll issues fragments whose ranges are locked. If one is done at once, it also issues those
// that waited for its range. ch.mu is held.
func (v *Volume) issueAll(b *batch, ch *chunkState, ready *fragmentList) {
	for f := ready.pop(); f != nil; f = ready.pop() {
		if v.issue(b, ch, f) {
			v.finishFragment(b, ch, f, ready)
		}
	}
}

// finishFragment ends a fragment and unlocks its range. ch.mu is held.
func (v *Volume) finishFragment(b *batch, ch *chunkState, f *fragment, freed *fragmentList) {
	v.fillCache(b, f)
	ch.unlockSpan(f, freed)
	v.releaseFragment(b, f)
}

// issue sends the fragment's calls, or parks it until the chunk is repaired. It reports whether the
// fragment is done already. ch.mu is held.
func (v *Volume) issue(b *batch, ch *chunkState, f *fragment) (done bool) {
	switch {
	case v.lease.lost.Load() && f.kind != kindLock:
		f.err = v.on(ch, block.ErrLostLease)
		return true
	case v.shut.Load() && f.kind != kindLock:
		f.err = v.on(ch, block.ErrClosed)
		return true
	case f.kind == kindLock:
		f.q.granted <- struct{}{}
		return false
	case v.consultCache(b, ch, f):
		return false
	case ch.version == 0:
		return v.issueAbsent(b, ch, f)
	case f.write:
		return v.issueWrite(b, ch, f)
	}
	return v.issueRead(b, ch, f)
}

// issueAbsent serves a fragment of a chunk that does not exist.
func (v *Volume) issueAbsent(b *batch, ch *chunkState, f *fragment) (done bool) {
	below := v.mayShow(f)
	switch {
	case f.kind == kindRead && below:
		v.fill(b, f, f.set())
		return false
	case f.kind == kindRead:
		clear(f.data)
		return true
	case f.kind == kindZero && !below, f.kind == kindTable: // nothing to do; the codes are zeros already
		return true
	}
	v.alloc.park(b, ch, f)
	return false
}

// parkFragment parks a fragment until the chunk is repaired. ch.mu is held.
func (v *Volume) parkFragment(b *batch, ch *chunkState, f *fragment) {
	v.holdFragment(b, ch, f)
	v.startRepair(ch)
	if v.lease.lost.Load() { // the repair goroutine may already have failed the other fragments
		v.retryRepairs()
	}
}

// holdFragment adds a fragment to those that resumeChunk issues again. ch.mu is held.
func (v *Volume) holdFragment(b *batch, ch *chunkState, f *fragment) {
	if f.parkedAt == 0 {
		f.parkedAt = b.now
	}
	v.metrics.waits.Add(1)
	f.refusedBy, f.unreachable, f.stage = f.refusedBy[:0], f.unreachable[:0], stageFlush
	ch.parked.push(f)
}

// issueWrite sends a write to every member (R2).
func (v *Volume) issueWrite(b *batch, ch *chunkState, f *fragment) (done bool) {
	if ch.needs != 0 || ch.belowMin || ch.awaitsDrop() || !linksUp(ch.insync) || !linksUp(ch.syncing) {
		v.parkFragment(b, ch, f)
		return false
	}
	ch.opened = true
	ch.absent.forget(f.blockRange)
	v.packs.noteWrite(ch, f.blockRange)
	v.markUnclean(ch)
	if f.atomic {
		v.issueAtomic(b, ch, f)
		return false
	}
	n := len(ch.insync) + len(ch.syncing)
	f.makeCalls(n)
	f.version, f.sentAt = ch.version, b.now
	f.pending.Store(int32(n))
	for i, vs := range ch.insync {
		v.writeTo(b, f, &f.calls[i], vs)
	}
	for i, vs := range ch.syncing {
		v.writeTo(b, f, &f.calls[len(ch.insync)+i], vs)
	}
	return false
}

func linksUp(members []*volumeServer) bool {
	for _, vs := range members {
		if !vs.link.is(linkUp) {
			return false
		}
	}
	return true
}

// makeCalls makes room for n calls. None is in flight.
func (f *fragment) makeCalls(n int) {
	if cap(f.calls) < n {
		f.calls = make([]call, n, max(n, 3))
	}
	for i := n; i < len(f.calls); i++ {
		f.calls[i].Dst = nil // reset would miss it, and the request's buffer would stay in memory
	}
	f.calls = f.calls[:n]
}

func (v *Volume) writeTo(b *batch, f *fragment, c *call, vs *volumeServer) {
	c.Op, c.Data, c.Sums, c.Buffer, c.Team = wire.OpWrite, f.data, f.sums, f.q.r.Buffer, f.q.pool
	bytes := int64(f.length)
	if f.kind == kindZero {
		c.Op, c.Data, c.Sums, c.Buffer = wire.OpZero, nil, nil, nil
		bytes = 0
	}
	v.address(f, c)
	c.Offset, c.Length = f.offset, f.length
	c.begin(vs, bytes, f.kind == kindZero || f.flags&wire.FlagSync != 0)
	if f.kind == kindWrite {
		c.timing = vs.link.writes.beginWrite(b.now, bytes)
	}
	if v.opt.leftOut.Has(rules.R4acks) && slices.Contains(f.acked, vs) {
		c.Op, c.Data, c.Sums = wire.OpPing, nil, nil
	}
	b.add(vs.link, &c.Call)
}

// address sets the fields that all calls of a fragment share. The epoch is always the one that the
// volume was opened with (R2), the layer the current one (R11).
func (v *Volume) address(f *fragment, c *call) {
	c.fragment = f
	c.Done = v
	c.Flags = f.flags
	if f.write {
		c.Flags |= v.cloneFlag()
	}
	c.Chunk = chunk.ID{File: v.file, Index: f.ch.index}
	c.Layer, c.Epoch, c.Version = v.layer.Load(), v.epoch, f.version
}

// issueRead sends a read to one in-sync replica (R10). Blocks that a clone is known not to have are
// read from its parent at the same time.
func (v *Volume) issueRead(b *batch, ch *chunkState, f *fragment) (done bool) {
	if ch.needs&stopsReads != 0 {
		v.parkFragment(b, ch, f)
		return false
	}
	below := v.knownAbsent(ch, f)
	if !below.Empty() && below == f.set() {
		v.fill(b, f, below)
		return false
	}
	r, exhausted := pick(ch.insync, f, chunk.ID{File: v.file, Index: ch.index}, b.now)
	if _, length := f.blocks(); r.to == nil && f.kind == kindRead && mayBeScattered(len(f.refusedBy), length) {
		v.wg.Go(func() { v.readScattered(f) })
		return false
	}
	if exhausted {
		f.err = v.on(ch, f.failure.outcome())
		return true
	}
	if r.to == nil {
		v.parkFragment(b, ch, f)
		return false
	}
	ch.opened = true
	f.version, f.sentAt = ch.version, b.now
	if below.Empty() && v.packs.read(b, ch, f, r.to) {
		return false
	}
	if below.Empty() || !v.readWithParent(b, f, r.to, below) {
		f.makeCalls(1)
		f.pending.Store(1)
		v.readFrom(b, f, &f.calls[0], r.to)
	}
	v.probeBeside(b, f, r.probe)
	return false
}

func (v *Volume) readFrom(b *batch, f *fragment, c *call, vs *volumeServer) {
	v.address(f, c)
	c.Data, c.Sums, c.Dst, c.Team = nil, nil, nil, f.q.pool
	c.Offset, c.Length = f.blocks()
	c.Skip = wire.BlockSet{}
	if f.kind == kindTable {
		c.Op = wire.OpTable
		c.begin(vs, 0, false)
	} else {
		c.Op, c.Dst = wire.OpRead, f.target(int(c.Length))
		c.begin(vs, int64(c.Length), false)
		c.timing = vs.link.reads.begin(b.now, int64(c.Length))
	}
	b.add(vs.link, &c.Call)
}

// target returns the buffer for whole blocks: the request's own data if it wants all of them, else
// the fragment's buffer.
func (f *fragment) target(length int) []byte {
	if f.aligned() {
		return f.data
	}
	if cap(f.buffer) < length {
		f.buffer = make([]byte, length)
	}
	f.buffer = f.buffer[:length]
	return f.buffer
}
