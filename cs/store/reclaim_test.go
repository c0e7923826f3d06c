package store

import (
	"bytes"
	"slices"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

// A discard of blocks that were written since a snapshot waits for no sync. Its space is freed
// later, or at once if the disk is nearly full.
func TestDiscardsOverASnapshotGiveTheirSpaceBack(t *testing.T) {
	bothWays(t, testDiscardsOverASnapshotGiveTheirSpaceBack)
}

func testDiscardsOverASnapshotGiveTheirSpaceBack(t *testing.T) {
	for _, how := range []string{"by and by", "full disk", "restart"} {
		s, m := memStore(t, idA)
		above := storeapi.Access{Epoch: 1, Version: 1, Layer: 2}
		must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
		must(t, write(s, idA, above, 0, pattern(2, 8*bs)))
		allocated := func() int64 {
			n, err := m.Allocated(s.layerName(idA, 2))
			must(t, err)
			return n
		}
		before, syncs := allocated(), 0
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpSync {
				syncs++
			}
			return nil
		})
		if how == "full disk" {
			s.space.full()
		}
		must(t, s.Zero(idA, above, bs, 2*bs, false))
		must(t, s.Zero(idA, above, 4*bs, bs, false))
		if how != "full disk" && (syncs > 0 || !slices.Contains(s.Reclaimable(), idA)) {
			t.Errorf("%s: discards took %d syncs; %v have space to be reclaimed", how, syncs, s.Reclaimable())
		}
		switch how {
		case "by and by":
			must(t, s.Reclaim(idA, freely))
		case "restart":
			must(t, s.Close())
			s = opened(t, m, "cs", Options{})
			must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: idA.Index, Version: 1}}))
			_, err := s.Verify(idA, freely, nil)
			must(t, err)
		}
		if now := allocated(); now != before-3*bs || len(s.Reclaimable()) > 0 {
			t.Errorf("%s: 3 blocks were discarded, %d are free; %v have space to be reclaimed", how, (before-now)/bs, s.Reclaimable())
		}
		want := pattern(2, 8*bs)
		clear(want[bs : 3*bs])
		clear(want[4*bs : 5*bs])
		wantBytes(t, s, idA, above, 0, want)
		must(t, s.Close())
	}
}

// Blocks that are written and discarded again during Reclaim keep their data until the discard is
// durable. Otherwise the data of a lower layer would show.
func TestWhatIsDiscardedMeanwhileIsNotReclaimed(t *testing.T) {
	bothWays(t, testWhatIsDiscardedMeanwhileIsNotReclaimed)
}

func testWhatIsDiscardedMeanwhileIsNotReclaimed(t *testing.T) {
	none := make([]byte, bs)
	for seed := range effort.Seeds(t, 100) {
		c := newCutOff(t, seed, pattern(1, 8*bs))
		fresh := pattern(seed+2, bs)
		c.write(0, fresh)
		c.write(2, fresh)
		c.flush()
		c.zero(0)
		c.zero(2)
		again := false
		_ = c.s.Reclaim(idA, func(int) error {
			if !again {
				again = true
				c.write(2, fresh)
				c.flush()
				checkpointed(t, c.s)
				c.zero(2)
				c.m.Dies(2)
			}
			return nil
		})
		if !again {
			t.Fatal("nothing was reclaimed")
		}
		c.power()
		c.wantOneOf("a discard that was flushed", 0, none)
		c.wantOneOf("one that was not", 2, none, fresh)
		must(t, c.s.Close())
	}
}

// Data left by discards do not come back once the layer below is gone, even if the store does not
// remember them.
func TestWhatDiscardsHaveLeftDoesNotComeBack(t *testing.T) {
	bothWays(t, testWhatDiscardsHaveLeftDoesNotComeBack)
}

func testWhatDiscardsHaveLeftDoesNotComeBack(t *testing.T) {
	none := make([]byte, bs)
	for seed := range effort.Seeds(t, 200) {
		c := newCutOff(t, seed, pattern(1, 2*bs))
		secret, fresh := pattern(seed+2, 2*bs), pattern(seed+1000, bs)
		c.write(0, secret)
		c.flush()
		c.zero(0)
		c.zero(1)
		c.flush()
		must(t, c.s.MarkGone(7, 1, 2))
		must(t, c.s.Merge(idA, freely))
		if seed%2 == 0 {
			must(t, c.s.Close())
			c.s = opened(t, c.m, "cs", Options{})
		}
		if seed%3 == 0 {
			reclaiming := 0
			_ = c.s.Reclaim(idA, func(int) error {
				if reclaiming++; reclaiming == 1 {
					c.write(0, fresh)
					c.m.Dies(1)
				}
				return nil
			})
		} else {
			c.write(0, fresh)
		}
		c.power()
		if got := c.wantOneOf("a write of what was discarded", 0, none, fresh); bytes.Equal(got, secret[:bs]) {
			t.Fatal("it came back")
		}
		c.wantOneOf("a discard", 1, none)
		must(t, c.s.Close())
	}
}
