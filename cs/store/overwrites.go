package store

import (
	"hash/maphash"
	"sync"

	"pstorage/cs/chunk"
)

var overwriteSeed = maphash.MakeSeed()

// overwrites records a layer's unsynced overwrites. After a failed sync, the kernel may drop the
// new data of a block and read the old data again, which can have the same checksum (R23). Where
// that is possible, the record has a seeded hash of the new data.
type overwrites struct {
	mu      sync.Mutex
	recent  overwritten // since the last sync began
	syncing overwritten // covered by a sync that has not succeeded
}

type overwritten struct {
	blocks bitmap // nil: none
	hashes map[uint32]uint64
}

func (w *overwritten) has(block uint32) bool { return w.blocks != nil && w.blocks.has(block) }

// add records a write, after its data and before its codes were stored. The first overwrite of a
// block needs no hash if it changes the checksum.
func (o *overwrites) add(l *layer, first uint32, sums []uint32, data []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, sum := range sums {
		block := first + uint32(i)
		old, repeated := l.code(block), o.recent.has(block) || o.syncing.has(block)
		if !repeated && !chunk.HasData(old) {
			continue
		}
		if o.recent.blocks == nil {
			o.recent.blocks = make(bitmap, (l.r.blocks+63)/64)
		}
		o.recent.blocks.add(block)
		if !repeated && old != sum {
			continue
		}
		if o.recent.hashes == nil {
			o.recent.hashes = map[uint32]uint64{}
		}
		o.recent.hashes[block] = maphash.Bytes(overwriteSeed, data[i*chunk.BlockSize:][:chunk.BlockSize])
	}
}

// beginSync and endSync enclose a sync of the file. After a failure, endSync is not called.
func (o *overwrites) beginSync() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.syncing.blocks == nil {
		o.recent, o.syncing = overwritten{}, o.recent
	}
}

func (o *overwrites) endSync() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.syncing = overwritten{}
}

// reset forgets all writes, once the whole file is durable.
func (o *overwrites) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recent, o.syncing = overwritten{}, overwritten{}
}

// reverted reports whether data, which matches the block's checksum, is not what was written last.
func (o *overwrites) reverted(block uint32, data []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	want, known := o.recent.hashes[block]
	if !known {
		want, known = o.syncing.hashes[block]
	}
	return known && want != maphash.Bytes(overwriteSeed, data)
}
