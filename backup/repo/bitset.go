package repo

import (
	"iter"
	"math"
	"math/bits"
)

// bitSet is a set of the blobs of a pack, or of the pages of a block.
type bitSet [(math.MaxUint8 + 1) / 8]byte

func (s *bitSet) add(index uint8) { s[index/8] |= 1 << (index % 8) }

func (s bitSet) has(index uint8) bool { return s[index/8]&(1<<(index%8)) != 0 }

func (s bitSet) count() (n int) {
	for _, b := range s {
		n += bits.OnesCount8(b)
	}
	return n
}

func (s bitSet) union(other bitSet) bitSet {
	for i := range s {
		s[i] |= other[i]
	}
	return s
}

func (s bitSet) without(other bitSet) bitSet {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

// runs yields the first index and the length of each run of consecutive members.
func (s bitSet) runs() iter.Seq2[int, int] {
	return func(yield func(first, length int) bool) {
		for first := 0; first <= math.MaxUint8; first++ {
			end := first
			for end <= math.MaxUint8 && s.has(uint8(end)) {
				end++
			}
			if end > first && !yield(first, end-first) {
				return
			}
			first = end
		}
	}
}
