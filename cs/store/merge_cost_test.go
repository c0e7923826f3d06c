package store

import (
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
)

// A sync under the replica's lock would stall its requests.
func TestASmallMergeSyncsThreeTimesAndWithoutTheLock(t *testing.T) {
	s, m := memStore(t, idA)
	top := access
	top.Layer = 2
	writeLong(t, s, access, 0, pattern(1, 100*bs))
	writeLong(t, s, top, 0, pattern(2, 16*bs))
	must(t, s.Flush(7, 1))
	must(t, s.MarkGone(7, 1, 2))
	r, syncs := s.lookup(idA), 0
	m.Fails(func(step disktest.Step) error {
		if step.Op != disktest.OpSync {
			return nil
		}
		if syncs++; r.mu.TryRLock() {
			r.mu.RUnlock()
		} else {
			t.Errorf("%v under the lock", step)
		}
		return nil
	})
	must(t, s.Merge(idA, freely))
	m.Fails(nil)
	if syncs != 3 {
		t.Errorf("%d syncs of files, want 3", syncs)
	}
}

func TestAMergeWritesOnlyTheTablePagesOfItsBlocks(t *testing.T) {
	const last = 3 * tablePage
	s, m := longTable(t)
	top := access
	top.Layer = 2
	writeLong(t, s, access, 0, pattern(1, 100*bs))
	for _, off := range []uint32{0, last * bs} {
		must(t, write(s, idA, top, off, pattern(2, bs)))
	}
	must(t, s.Flush(7, 1))
	must(t, s.MarkGone(7, 1, 2))
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpWrite && step.Off >= chunk.CodeOffset(tablePage) && step.Off < chunk.CodeOffset(last) {
			t.Errorf("%v", step)
		}
		return nil
	})
	must(t, s.Merge(idA, freely))
	m.Fails(nil)
	wantBytes(t, s, idA, top, last*bs, pattern(2, bs))
}
