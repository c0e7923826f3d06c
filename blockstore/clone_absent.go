package blockstore

import (
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// absentBlocks is the set of blocks of a chunk that a clone's own file is known not to have. The
// client reads them straight from the parent, without asking the clone's chunk servers first.
//
// Only a write by the holder can make such a block present. So the client adds a block while it has
// the range locked that it read, and removes the block when it issues a write to it, even if that
// write fails. If all replicas lose power before a block was flushed, it is absent again but not in
// the set, which costs one more call. Nil is the empty set. A chunk of 64 MiB needs 2 KiB.
type absentBlocks []uint64

// within returns the blocks of a fragment that are in the set.
func (a absentBlocks) within(r blockRange) wire.BlockSet {
	return unitOf(a, r.first).And(r.set())
}

// set returns the blocks of a range that lies within one window.
func (r blockRange) set() wire.BlockSet { return wire.BlockRange(r.first, r.last) }

func (a absentBlocks) forget(r blockRange) {
	if a == nil {
		return
	}
	for no := r.first; no <= r.last; no++ {
		a[no/64] &^= 1 << (no % 64)
	}
}

// knownAbsent returns the blocks that a fragment can read from the parent without asking the
// clone's chunk servers. ch.mu is held.
func (v *Volume) knownAbsent(ch *chunkState, f *fragment) wire.BlockSet {
	if f.kind != kindRead || ch.absent == nil {
		return wire.BlockSet{}
	}
	if absent := ch.absent.within(f.blockRange); !absent.Empty() && v.mayShow(f) {
		return absent
	}
	return wire.BlockSet{}
}

// noteAbsent adds the blocks that a fragment has found absent. The fragment holds its range, and
// ch.mu is held.
func (v *Volume) noteAbsent(ch *chunkState, f *fragment) {
	if f.write || v.parent.Load() == nil {
		return
	}
	for i, code := range f.calls[0].Codes {
		if code != chunk.Absent {
			continue
		}
		if ch.absent == nil {
			ch.absent = make(absentBlocks, (v.chunkSize()/chunk.BlockSize+63)/64)
		}
		no := f.first + uint32(i)
		ch.absent[no/64] |= 1 << (no % 64)
	}
}

// absentIn returns the blocks that the reply to a read reports as absent.
func absentIn(c *wire.Call) (absent wire.BlockSet) {
	for i, code := range c.Codes {
		if code == chunk.Absent {
			absent.Add(c.Offset/chunk.BlockSize + uint32(i))
		}
	}
	return absent
}

// askAbsent reads the part of a chunk's table that a fragment lies in, once a first block there was
// found absent: more are likely to follow. ch.mu is held.
func (v *Volume) askAbsent(ch *chunkState, f *fragment) {
	part := f.first / wire.MaxSums
	if ch.asked>>part&1 != 0 {
		return
	}
	ch.asked |= 1 << part
	at := int64(ch.index)<<v.shift + int64(part)*wire.MaxSums*chunk.BlockSize
	v.wg.Go(func() {
		if !v.beginInternal() {
			return
		}
		defer v.requestsDone(1)
		_, _ = v.codes(v.filler.ctx, at, min(wire.MaxSums*chunk.BlockSize, v.chunkSize()), false) // the reply's handler adds the absent ones to the set
	})
}
