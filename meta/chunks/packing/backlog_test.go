package packing

import (
	"testing"

	"pstorage/meta/fsm"
)

func TestOneWalkSuppliesEveryChunkOnce(t *testing.T) {
	for _, n := range []int{5000, 50000} {
		var b backlog
		for i := range n {
			b.add(candidate{fsm.ChunkKey{File: 1, Index: uint32(i)}, int64(i)})
		}
		seen := map[fsm.ChunkKey]bool{}
		for k := range b.drain {
			if seen[k] || len(seen) < maxRanked && int(k.Index) != n-1-len(seen) {
				t.Fatalf("chunk %d of %d comes after %d others", k.Index, n, len(seen))
			}
			seen[k] = true
		}
		if len(seen) != n {
			t.Errorf("%d of %d chunks", len(seen), n)
		}
	}
}

func TestARestoreGoesBeforeAnyPacking(t *testing.T) {
	if f := packedChunk(fourPlusTwo, 4*mib, mib); f.gain(restore) <= f.gain(pack) {
		t.Errorf("the gains are %d and %d", f.gain(restore), f.gain(pack))
	}
}
