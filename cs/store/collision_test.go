package store

import (
	"testing"

	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
)

var upperAccess = storeapi.Access{Epoch: 1, Version: 1, Layer: 2}

func TestAMergeKeepsNewerBlocksWithEqualChecksums(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		want := blockdata.Colliding(1, 32*bs)
		writeLong(t, s, access, 0, want)
		copy(want, blockdata.Colliding(2, 2*bs))
		must(t, write(s, idA, upperAccess, 0, want[:2*bs]))
		must(t, s.MarkGone(idA.File, 1, 2))
		must(t, s.Merge(idA, freely))
		wantBytes(t, s, idA, upperAccess, 0, want)
	})
}

func TestAMergeKeepsConcurrentWritesWithEqualChecksums(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		want := blockdata.Colliding(1, testBlocks*bs)
		writeLong(t, s, access, 0, want)
		n := copy(want, blockdata.Colliding(2, (mergeLast+mergeStep)*bs))
		writeLong(t, s, upperAccess, 0, want[:n])
		must(t, s.MarkGone(idA.File, 1, 2))
		var steps uint64
		must(t, s.Merge(idA, func(int) error {
			steps++
			copy(want, blockdata.Colliding(2+steps, bs))
			return write(s, idA, upperAccess, 0, want[:bs])
		}))
		if steps < 2 {
			t.Fatalf("the merge took %d steps, want a write after the first", steps)
		}
		wantBytes(t, s, idA, upperAccess, 0, want)
	})
}
