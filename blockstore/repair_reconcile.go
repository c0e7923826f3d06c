package blockstore

import (
	"slices"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

const unitBlocks = wire.MaxData / block.Size // blocks of a unit

// reconcileSlice is for how long one round goes on starting to reconcile chunks. Then the chunks
// that are done can be used, and the next round begins with those that requests wait for by then.
const reconcileSlice = 200 * time.Millisecond

// After a crash of their servers, reconciling chunks reads all of their data, and the round waits
// for that. Chunks that no request waits for therefore give way.
const (
	// backgroundReconcilers is how many of them are reconciled at a time.
	backgroundReconcilers = 2
	// reconcileYield is how long a waiting request holds them back. Its chunk may be offline.
	reconcileYield = 5 * time.Second
)

// reconcileAll reconciles the replicas of chunks where they may differ (R5): those that requests
// wait for, or else the others.
func (v *Volume) reconcileAll(list []*chunkState) {
	var awaited, others []*chunkState
	yield := false
	for _, ch := range list {
		since, waits := ch.awaitedSince()
		if !waits {
			others = append(others, ch)
			continue
		}
		awaited = append(awaited, ch)
		yield = yield || v.c.now()-since < int64(reconcileYield)
	}
	v.reconcileSome(awaited, reconcilers)
	if !yield {
		v.reconcileSome(others, backgroundReconcilers)
	}
}

// awaitedSince returns when the first fragment that waits for the chunk was parked.
func (ch *chunkState) awaitedSince() (since int64, waits bool) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.parked.head == nil {
		return 0, false
	}
	return ch.parked.head.parkedAt, true
}

// reconcileSome starts to reconcile chunks for one slice of time, and waits for them.
func (v *Volume) reconcileSome(list []*chunkState, parallel int) {
	v.gate.layerMu.Lock()
	defer v.gate.layerMu.Unlock()
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, parallel)
	end := v.c.now() + int64(reconcileSlice)
	for _, ch := range list {
		j, ok := v.newReconcile(ch)
		if !ok {
			continue
		}
		slots <- struct{}{}
		if v.c.now() >= end {
			v.retryRepairs() // start the next round at once
			return
		}
		wg.Go(func() {
			j.run()
			<-slots
		})
	}
}

// reconcile reconciles the replicas of one chunk, under the map that the chunk had at the
// beginning. The ranges take no other request meanwhile.
type reconcile struct {
	v         *Volume
	ch        *chunkState
	version   uint64
	insync    []*volumeServer
	syncing   []*volumeServer
	whole     bool
	ranges    []blockRange
	sources   int  // how many were tried before
	madeEqual bool // blocks were copied that need not be copied again
	buffer    []byte
}

func (v *Volume) newReconcile(ch *chunkState) (*reconcile, bool) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.needs&needReconcile == 0 || ch.needs&(needMap|needFence|needBump) != 0 || len(ch.insync) == 0 ||
		!linksUp(ch.insync) || !linksUp(ch.syncing) {
		return nil, false
	}
	return &reconcile{v: v, ch: ch, version: ch.version, insync: ch.insync, syncing: ch.syncing, whole: ch.whole,
		ranges: append([]blockRange(nil), ch.ranges...), sources: int(ch.sources)}, true
}

func (j *reconcile) run() {
	blocks := uint32(j.v.chunkSize() / block.Size)
	ranges := j.ranges
	if j.whole {
		ranges = []blockRange{{0, blocks - 1}}
	}
	for _, r := range ranges {
		for first := r.first; first <= r.last; first += wire.MaxSums {
			if !j.equalize(first, min(r.last-first+1, wire.MaxSums)) {
				return
			}
		}
	}
	j.done()
}

// done marks the chunk as reconciled, unless its map has changed.
func (j *reconcile) done() {
	j.ch.mu.Lock()
	defer j.ch.mu.Unlock()
	if j.ch.version != j.version {
		return
	}
	j.ch.whole, j.ch.sources = false, 0
	j.ch.ranges = append([]blockRange(nil), j.ch.ranges[len(j.ranges):]...)
	if len(j.ch.ranges) == 0 {
		j.ch.needs &^= needReconcile
	}
	j.ch.inherited = j.v.losses.begun.Load() + 1
	j.v.markUnclean(j.ch)
}

// source returns the replica that the others are made equal to. Any will do, as data that differ
// were never acknowledged. If one fails, the next is tried.
func (j *reconcile) source() *volumeServer { return j.insync[j.sources%len(j.insync)] }

// equalize compares the tables of a range, and copies the blocks that differ. In each unit
// (atomic.go) it copies all blocks from the first that differs to the last, from one source and
// with one call that takes effect as a whole. So a replica has all of an atomic write or nothing,
// whatever fails meanwhile. If a replica is syncing, the whole range is copied instead, without a
// comparison.
func (j *reconcile) equalize(first, n uint32) bool {
	if len(j.insync)+len(j.syncing) == 1 {
		return true
	}
	differ := make([]bool, n)
	if len(j.syncing) > 0 {
		for i := range differ {
			differ[i] = true
		}
	} else if !j.compare(first, differ) {
		return false
	}
	for i := uint32(0); i < n; {
		end := min(n, i+unitBlocks-(first+i)%unitBlocks)
		from, to := i, end
		for from < end && !differ[from] {
			from++
		}
		for to > from && !differ[to-1] {
			to--
		}
		if from < to && !j.copy(first+from, to-from) {
			return false
		}
		i = end
	}
	return true
}

// compare marks the blocks that differ between replicas. Absent and zeros count as different, since
// in a clone they read differently. Equal checksums suffice only where every server knows that no
// write has left a checksum as it was. Other blocks are compared by their content (R23).
func (j *reconcile) compare(first uint32, differ []bool) bool {
	x := j.askAll(wire.OpTable, first, len(differ))
	if !j.checkCalls(x) {
		return false
	}
	unsure := make([]bool, len(differ))
	for _, c := range x.calls {
		for i, code := range c.Codes {
			differ[i] = differ[i] || code != x.calls[0].Codes[i]
			if chunk.HasData(code) && !c.Conclusive(i) {
				unsure[i] = !j.v.opt.leftOut.Has(rules.R23reconcile)
			}
		}
	}
	if j.whole && j.v.wasClean {
		// Only a rebuild has left the chunk open. Blocks that differ have diverged earlier, and a scrub
		// must save them before any version is overwritten (R22keep).
		return j.spareEqual(first, differ, x.calls)
	}
	for from := 0; from < len(differ); from += unitBlocks {
		to := min(from+unitBlocks, len(differ))
		if slices.Contains(unsure[from:to], true) && !j.compareContent(first+uint32(from), differ[from:to]) {
			return false
		}
	}
	return true
}

// spareEqual unmarks the blocks that differ only in their kind of checksum, as after a rolling
// upgrade. A copy would enter the top layer, so the volume would look modified since its snapshot.
// Packed blocks stay marked, because their pack may be unreadable.
func (j *reconcile) spareEqual(first uint32, differ []bool, tables []*call) bool {
	for from := 0; from < len(differ); from += unitBlocks {
		unit := differ[from:min(from+unitBlocks, len(differ))]
		var unequal []bool
		for i := range unit {
			if !unit[i] || slices.ContainsFunc(tables, func(c *call) bool { return c.Codes[from+i] <= chunk.LeastSum }) {
				continue
			}
			if unequal == nil {
				if unequal = make([]bool, len(unit)); !j.compareContent(first+uint32(from), unequal) {
					return false
				}
			}
			unit[i] = unequal[i]
		}
	}
	return true
}

// compareContent marks the blocks whose digests differ between replicas.
func (j *reconcile) compareContent(first uint32, differ []bool) bool {
	x := j.askAll(wire.OpDigest, first, len(differ))
	if !j.checkCalls(x) {
		return false
	}
	for _, c := range x.calls[1:] {
		for i, digest := range c.Digests {
			differ[i] = differ[i] || digest != x.calls[0].Digests[i]
		}
	}
	return true
}

// askAll sends the same request to all replicas in sync, and waits for the replies.
func (j *reconcile) askAll(op wire.Op, first uint32, n int) *exchange {
	x := new(exchange)
	for _, vs := range j.insync {
		x.add(j.v, vs, j.call(op, first, uint32(n)))
	}
	x.run(j.v)
	return x
}

// copy copies n blocks from the source to all other members.
func (j *reconcile) copy(first, n uint32) bool {
	if j.buffer == nil {
		j.buffer = make([]byte, wire.MaxData)
	}
	var read, write exchange
	w := j.call(wire.OpRead, first, n)
	w.Dst = j.buffer[:n*block.Size]
	from := read.add(j.v, j.source(), w)
	read.run(j.v)
	if from.Err == nil && from.Status == wire.Lost {
		from.Status = wire.OK // lost blocks are copied as lost
	}
	if !j.checkCalls(&read) {
		return false
	}
	w = j.call(wire.OpAtomic, first, n)
	w.Flags = j.v.cloneFlag()
	w.Sums, w.Data = from.Codes, chunk.Pack(from.Codes, j.buffer)
	for _, list := range [][]*volumeServer{j.insync, j.syncing} {
		for _, vs := range list {
			if vs != j.source() {
				vs.dirty.Store(true)
				write.add(j.v, vs, w)
			}
		}
	}
	write.run(j.v)
	j.v.metrics.reconciled.Add(int64(n))
	if !j.checkCalls(&write) {
		return false
	}
	j.madeEqual = len(j.syncing) == 0 // with a syncing replica every attempt copies all blocks
	return true
}

func (j *reconcile) call(op wire.Op, first, n uint32) wire.Call {
	return wire.Call{Op: op, Chunk: chunk.ID{File: j.v.file, Index: j.ch.index}, Layer: j.v.layer.Load(), Version: j.version,
		Offset: first * block.Size, Length: n * block.Size}
}

// checkCalls reports whether all calls succeeded. If not, it records what has to be repaired, and
// has the next attempt use another source.
func (j *reconcile) checkCalls(x *exchange) bool {
	if x.ok() {
		return true
	}
	j.ch.mu.Lock()
	defer j.ch.mu.Unlock()
	if j.ch.sources++; j.madeEqual {
		j.ch.sources = 0 // some blocks are equal now: each source may be tried again for the rest
	}
	for _, c := range x.calls {
		full := c.Status == wire.NoSpace && (j.madeEqual || j.sources < len(j.insync)) // another source may need less space
		if c.Err == nil && c.Status != wire.OK && !full {
			j.v.handleStatusAt(j.ch, j.version, c)
		}
	}
	return false
}
