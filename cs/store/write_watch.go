package store

import "sync/atomic"

// writeWatch records which blocks of a layer have not been written since they were read. Comparing
// their codes cannot show that, because a write may leave the checksum as it was (R23).
//
// A writer calls written after it has changed the data, and before it releases the replica's mu. So
// unchanged is reliable while that lock is held exclusively.
type writeWatch struct{ bits []atomic.Uint64 }

func newWriteWatch(blocks uint32) *writeWatch {
	return &writeWatch{bits: make([]atomic.Uint64, (blocks+63)/64)}
}

// add starts to watch a block. Call it before reading the block.
func (w *writeWatch) add(block uint32) { w.bits[block/64].Or(1 << (block % 64)) }

func (w *writeWatch) written(block uint32) { w.bits[block/64].And(^(uint64(1) << (block % 64))) }

// unchanged reports whether the block was added, and not written since.
func (w *writeWatch) unchanged(block uint32) bool {
	return w.bits[block/64].Load()&(1<<(block%64)) != 0
}
