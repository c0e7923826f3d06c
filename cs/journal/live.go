package journal

import (
	"math/bits"
	"sync/atomic"

	"pstorage/cs/chunk"
)

const (
	// liveBitsPerPage keeps false positives at about 1 % when half of the ring is in use.
	liveBitsPerPage = 64
	// maxLiveBits limits each generation to 4 MiB of memory.
	maxLiveBits = 1 << 25
)

// liveBlocks is a Bloom filter, with one hash function, of the blocks that have records in the
// ring. A filter cannot forget single blocks, so there are two generations: each checkpoint begins
// one, and clears the other when it has ended. Only has may be called without the journal's mu.
type liveBlocks struct {
	generations [2][]atomic.Uint64
	current     int
	since       uint64 // the other generation has only records with lower numbers
}

func (b *liveBlocks) init(ringSize uint64) {
	n := min(1<<bits.Len64(ringSize/page*liveBitsPerPage-1), maxLiveBits)
	for i := range b.generations {
		b.generations[i] = make([]atomic.Uint64, n/64)
	}
}

// place returns the bit of a block. Consecutive blocks have consecutive bits, so that a large write
// touches few cache lines.
func (b *liveBlocks) place(id chunk.ID, block uint32) (word int, bit uint64) {
	start := (id.File*0x9e3779b97f4a7c15 + uint64(id.Index)) * 0xff51afd7ed558ccd >> 32
	at := start + uint64(block)
	return int(at/64) & (len(b.generations[0]) - 1), 1 << (at % 64)
}

func (b *liveBlocks) has(id chunk.ID, block uint32) bool {
	word, bit := b.place(id, block)
	return (b.generations[0][word].Load()|b.generations[1][word].Load())&bit != 0
}

// add adds n blocks, and reports whether the filter had any of them.
func (b *liveBlocks) add(id chunk.ID, first, n uint32) (had bool) {
	for block := first; block < first+n; block++ {
		had = had || b.has(id, block)
		word, bit := b.place(id, block)
		b.generations[b.current][word].Or(bit)
	}
	return had
}

// turn begins a generation with the record of this number.
func (b *liveBlocks) turn(seq uint64) { b.current, b.since = 1-b.current, seq }

// forget is called when the records with numbers below seq have left the ring.
func (b *liveBlocks) forget(seq uint64) {
	if seq < b.since {
		return
	}
	old := b.generations[1-b.current]
	for i := range old {
		old[i].Store(0)
	}
}
