package store

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
)

// # Deferred checksums
//
// A discarded block that hides other data has the code Zeros over a hole, or over its old data. If
// a power cut left a new checksum there without the new data, the hidden or the old data would
// reappear (write_first.go). So the file keeps the code Zeros until the new data is durable, and
// the write need not wait for a sync (rule Trim):
//
//  1. The write stores its data in the file, and its checksum only in memory.
//  2. It never bypasses the journal, and is answered when the operating system has its record. A
//     flush or a killed process therefore needs nothing but the journal.
//  3. The next sync of the file makes the data durable, stores the checksums, and syncs again. Only
//     then can the record leave the journal, or the table leave memory.

// deferredSums is the set of a layer's blocks whose checksums are not in its file yet. It is empty
// unless the layer is dirty or being synced.
type deferredSums struct {
	count   atomic.Int32
	mu      sync.Mutex // also held while codes are written to the file, unless count is 0
	all     bitmap     // nil: none
	covered bitmap     // those whose data the sync in progress makes durable; nil: none
}

// has reports whether a block is in the set. The caller holds mu.
func (d *deferredSums) has(block uint32) bool { return d.all != nil && d.all.has(block) }

// remove takes a block out of the set. The caller holds mu, and has written its code.
func (d *deferredSums) remove(block uint32) {
	if !d.has(block) {
		return
	}
	if d.all.remove(block); d.covered != nil {
		d.covered.remove(block)
	}
	if d.count.Add(-1) == 0 {
		d.all, d.covered = nil, nil
	}
}

// overlaps reports whether one of n blocks is in the set.
func (d *deferredSums) overlaps(first, n uint32) bool {
	if d.count.Load() == 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range n {
		if d.has(first + i) {
			return true
		}
	}
	return false
}

// beginSync notes the blocks whose data is in the file before a sync.
func (d *deferredSums) beginSync() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.covered = slices.Clone(d.all)
}

// reset empties the set, because the table leaves memory.
func (d *deferredSums) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all, d.covered = nil, nil
	d.count.Store(0)
}

// deferSums adds those of n blocks that have the code Zeros. Their data was just written, and their
// checksums are not set yet.
func (l *layer) deferSums(first, n uint32) {
	d := &l.open().deferred
	d.mu.Lock()
	defer d.mu.Unlock()
	for block := first; block < first+n; block++ {
		if l.code(block) != chunk.Zeros {
			continue
		}
		if d.remove(block); d.all == nil { // a refused write may have left it covered
			d.all = make(bitmap, (l.r.blocks+63)/64)
		}
		d.all.add(block)
		d.count.Add(1)
	}
}

// fileCode returns a block's code as the file must have it. The caller holds deferred.mu.
func (l *layer) fileCode(block uint32) uint32 {
	code := l.code(block)
	if chunk.HasData(code) && l.open().deferred.has(block) {
		return chunk.Zeros
	}
	return code
}

// cancelDeferred takes n blocks out of the set that have just got a code without data in memory.
func (l *layer) cancelDeferred(first, n uint32) {
	d := &l.open().deferred
	if d.count.Load() == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range n {
		d.remove(first + i)
	}
}

// replaceCode changes a block's code in the file and, if that succeeds, in memory. A deferred
// checksum stays deferred. The caller holds r.mu exclusively.
func (l *layer) replaceCode(block, code uint32) error {
	d := &l.open().deferred
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.has(block) || !chunk.HasData(code) {
		if err := storeCodes(l.f, l.format(), block, binary.LittleEndian.AppendUint32(nil, code)); err != nil {
			return err
		}
		d.remove(block)
	}
	l.setCode(block, code)
	return nil
}

// syncWithSums syncs the layer's file, including the checksums that were deferred before the call.
// No other sync of the file is in progress. later is that of guard.sync.
func (l *layer) syncWithSums(f disk.File, later func()) error {
	o := l.open()
	if o.deferred.count.Load() == 0 {
		return o.guard.sync(f, later)
	}
	o.deferred.beginSync()
	if err := o.guard.syncAndFlag(f); err != nil {
		return err
	}
	if err := l.storeCovered(f); err != nil {
		return err
	}
	return o.guard.sync(f, later)
}

// storeCovered writes the checksums of the blocks whose data has become durable, run by run.
func (l *layer) storeCovered(f disk.File) error {
	d := &l.open().deferred
	d.mu.Lock()
	defer d.mu.Unlock()
	var codes []byte
	blocks := uint32(64 * len(d.covered)) // a sync does not hold the lock that guards l.r.blocks
	for first := uint32(0); first < blocks && d.covered != nil; first++ {
		end := first
		for codes = codes[:0]; end < blocks && d.covered.has(end); end++ {
			codes = binary.LittleEndian.AppendUint32(codes, l.code(end))
		}
		if end == first {
			continue
		}
		if err := storeCodes(f, l.format(), first, codes); err != nil {
			return err
		}
		for ; first < end; first++ {
			d.remove(first)
		}
	}
	return nil
}

// journalDeferred appends a write with a deferred checksum to the journal, and hands the record to
// the operating system. If the internal journal has failed meanwhile, it syncs the file instead.
// The caller holds r.mu.
func (s *Store) journalDeferred(l *layer, rec journal.Record) error {
	if s.journaled(l.r) {
		if err := s.appendRecord(l, rec, false); err != nil || s.journal.WriteOut() == nil {
			return err
		}
		if !s.internal {
			return s.fail(l.r, "write journal", s.journal.Err())
		}
	}
	return s.syncFirstWrite(l)
}
