package store

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

// cutMerge is a merge with a crash: two layers, the upper of which was not flushed.
type cutMerge struct {
	lower, upper uint32 // blocks: the upper's begin with the lower's second
	last         int    // mergeLast; unless it is 0, the blocks move under the replica's lock
	clean        bool   // the upper was flushed after all, and nothing is in the activity log
	again        bool   // killed, then merged, then without power; else without power at once
}

func TestAMergeCutOffAtAnyStepLosesNothing(t *testing.T) {
	effort.Sequential(t)
	bothWays(t, testAMergeCutOffAtAnyStepLosesNothing)
}

func testAMergeCutOffAtAnyStepLosesNothing(t *testing.T) {
	for _, c := range []cutMerge{{lower: 5, upper: 2}, {lower: 5, upper: 2, last: mergeLast},
		{lower: 2, upper: 5}, {lower: 2, upper: 5, last: mergeLast}, {lower: 5}, {lower: 2, upper: 2}} {
		for kind := range 4 {
			c.clean, c.again = kind%2 == 1, kind/2 == 1
			for step := 1; c.cut(t, step); step++ {
				if step > 500 || t.Failed() {
					t.Fatalf("%+v: step %d", c, step)
				}
			}
		}
	}
}

// cut crashes the merge in that step, and drops all data that were not synced. It returns false if
// the merge had ended before.
func (c cutMerge) cut(t *testing.T, step int) bool {
	m := disktest.NewMem(uint64(step))
	m.Forgets(true)
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{})
	prepared(t, s, idA)
	top := access
	top.Layer = 2
	below, above := blockdata.Colliding(1, int(c.lower)*bs), blockdata.Colliding(2, int(c.upper)*bs)
	must(t, write(s, idA, access, 0, below))
	must(t, s.Flush(7, 1))
	if c.upper > 0 {
		must(t, write(s, idA, top, bs, above))
	}
	if c.clean {
		must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: 0, Version: 1}}))
	}
	s.mergeLast, s.mergeEarly = c.last, 0
	must(t, s.MarkGone(7, 1, 2))
	m.Dies(step)
	err := s.Merge(idA, freely)
	if err != nil && !errors.Is(err, disk.ErrDead) && !errors.Is(err, storeapi.ErrIO) {
		t.Fatal(err)
	}
	if c.again {
		m.Restart(false)
		_ = s.Close()
		s = c.reopened(t, m)
		s.mergeLast, s.mergeEarly = c.last, 0
		must(t, s.Merge(idA, freely))
	}
	m.Restart(true)
	_ = s.Close()
	s = c.reopened(t, m)
	c.check(t, s, step, below, above)
	must(t, s.Merge(idA, freely))
	c.check(t, s, step, below, above)
	if n := len(s.lookup(idA).layers); n != 1 {
		t.Errorf("%+v, step %d: %d layers are left", c, step, n)
	}
	must(t, s.Close())
	if _, e := Check(m, "cs", func(p Problem) { t.Errorf("%+v, step %d: %s", c, step, p) }); e != nil {
		t.Error(e)
	}
	return err != nil
}

func (c cutMerge) reopened(t *testing.T, m *disktest.Mem) *Store {
	s := opened(t, m, "cs", Options{})
	if !c.clean {
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	}
	return s
}

// check compares each block with its flushed content and with later writes. Of the latter, the data
// may be missing only if their code is missing too.
func (c cutMerge) check(t *testing.T, s *Store, step int, below, above []byte) {
	t.Helper()
	size := max(c.lower, c.upper+1) * bs
	got, err := readAll(s, idA, storeapi.Access{Epoch: 1, Version: 1, Layer: 2}, 0, size)
	must(t, err)
	codes := make([]uint32, size/bs)
	must(t, s.Table(idA, storeapi.Access{Epoch: 1, Version: 1, Layer: 2}, 0, size, codes, false))
	for b := uint32(0); b < size/bs; b++ {
		block := got[b*bs : (b+1)*bs]
		if b < c.lower && codes[b] == 0 {
			t.Errorf("%+v, step %d: block %d is no more", c, step, b)
		}
		written := b > 0 && b <= c.upper
		if b < c.lower && !written && !bytes.Equal(block, below[b*bs:(b+1)*bs]) {
			t.Errorf("%+v, step %d: block %d is other than what was flushed", c, step, b)
		}
		if written && (c.again || c.clean) && !bytes.Equal(block, above[(b-1)*bs:b*bs]) && !bytes.Equal(block, lowerBlock(below, b)) {
			t.Errorf("%+v, step %d: block %d is neither what was flushed nor what was written", c, step, b)
		}
	}
}

func lowerBlock(below []byte, b uint32) []byte {
	if int(b+1)*bs > len(below) {
		return make([]byte, bs)
	}
	return below[b*bs : (b+1)*bs]
}
