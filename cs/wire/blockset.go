package wire

import (
	"math/bits"

	"pstorage/cs/chunk"
)

// readBlocks is the largest number of blocks in one read.
const readBlocks = MaxData / chunk.BlockSize

// BlockSet is a set of the blocks of one read. It takes block numbers modulo the length of the
// largest read, so numbers within a chunk and within a volume are equivalent.
type BlockSet [readBlocks / 64]uint64

// BlockRange returns the set of the blocks from first to last.
func BlockRange(first, last uint32) (s BlockSet) {
	for no := first; no <= last; {
		n := min(last-no+1, 64-no%64)
		s[no%readBlocks/64] |= ^uint64(0) >> (64 - n) << (no % 64)
		no += n
	}
	return s
}

// Add adds a block.
func (s *BlockSet) Add(no uint32) { s[no%readBlocks/64] |= 1 << (no % 64) }

// Has reports whether a block is in the set.
func (s *BlockSet) Has(no uint32) bool { return s[no%readBlocks/64]>>(no%64)&1 != 0 }

// Empty reports whether the set has no block.
func (s BlockSet) Empty() bool { return s == BlockSet{} }

// Next returns the lowest block of the set from no on. Both count from 0, and are below the length
// of the largest read.
func (s *BlockSet) Next(no uint32) (next uint32, found bool) {
	for ; no < readBlocks; no = (no/64 + 1) * 64 {
		if rest := s[no/64] >> (no % 64); rest != 0 {
			return no + uint32(bits.TrailingZeros64(rest)), true
		}
	}
	return 0, false
}

// And returns the blocks that are in both sets.
func (s BlockSet) And(t BlockSet) BlockSet {
	for i := range s {
		s[i] &= t[i]
	}
	return s
}

// Or returns the blocks that are in either set.
func (s BlockSet) Or(t BlockSet) BlockSet {
	for i := range s {
		s[i] |= t[i]
	}
	return s
}

// Without returns the blocks that are not in t.
func (s BlockSet) Without(t BlockSet) BlockSet {
	for i := range s {
		s[i] &^= t[i]
	}
	return s
}
