package blockstore

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
)

// The volume ends within its third block. The first block was written before and after a snapshot,
// the last one after it, and the second one is written during the survey.
func TestASurveyCountsNothingTwiceAndNothingBeyondTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2*block.Size + 512
		k := newCluster(3, size, 3, 1)
		v := k.written(t, OpenOptions{})
		last, err := k.meta.take("snapshot")
		if err != nil {
			t.Fatal(err)
		}
		blocktest.Must(t, v, blocktest.Write(0, blocktest.Bytes(2, block.Size)))
		blocktest.Must(t, v, blocktest.Write(2*block.Size, blocktest.Bytes(3, 512)))
		now := k.openSnapshot(t, last+1)
		defer k.endAll(v, now)
		for _, s := range k.servers {
			s.set(func() {
				s.fail = func(w *wire.Call) wire.Status {
					if w.Op == wire.OpTableLayer {
						s.replica(0).put(w.Chunk, block.Size, blocktest.Bytes(4, block.Size))
					}
					return wire.OK
				}
			})
		}
		var got Survey
		if err := now.count(context.Background(), []uint32{last, last + 1}, 0, size, &got); err != nil {
			t.Fatal(err)
		}
		if want := (Survey{Data: size, Own: size, Kept: block.Size}); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}

func TestASurveyVisitsOnlyPartsWithChunks(t *testing.T) {
	base := &Snapshot{shift: 21, chunks: map[uint32]*snapshotChunk{1: {}, 1 << 30: {}}}
	clone := &Snapshot{shift: 20, size: 1 << 50, chunks: map[uint32]*snapshotChunk{3: {}, 7: {}}, parent: newParent(0, base, base.size)}
	if got, want := clone.partsWithChunks(1<<20), []int64{2 << 20, 3 << 20, 7 << 20}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
