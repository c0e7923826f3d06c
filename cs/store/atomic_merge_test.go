package store

import (
	"testing"

	"pstorage/cs/chunk"
)

func TestAWriteThatATakeoverUndoesDoesNotReturnFromAMerge(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		must(t, write(s, idA, access, bs, pattern(1, 4*bs)))
		must(t, write(s, idA, upperAccess, 0, pattern(2, bs)))
		must(t, s.MarkGone(idA.File, 1, 2))
		r := s.lookup(idA)
		interrupted := &merging{s: s, r: r, lower: r.layer(1), upper: r.layer(2), down: true, pace: freely, copied: newWriteWatch(testBlocks)}
		must(t, interrupted.round([]uint32{0}))

		must(t, s.WriteAtomic(idA, upperAccess, 0, []uint32{chunk.Absent}, nil))
		want := append(make([]byte, bs), pattern(1, 4*bs)...)
		wantBytes(t, s, idA, upperAccess, 0, want)
		must(t, s.Merge(idA, freely))
		wantBytes(t, s, idA, upperAccess, 0, want)
	})
}
