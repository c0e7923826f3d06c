package store

import (
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

func inLayer(num uint32) storeapi.Access { return storeapi.Access{Epoch: 1, Version: 1, Layer: num} }

// filledChunks creates n replicas, and makes their first block durable in layer 1.
func filledChunks(t *testing.T, s *Store, n uint32) (ids []chunk.ID) {
	for i := range n {
		ids = append(ids, chunk.ID{File: 7, Index: i})
	}
	prepared(t, s, ids...)
	for _, id := range ids {
		must(t, write(s, id, access, 0, pattern(1, bs)))
	}
	must(t, s.Flush(7, 1))
	checkpointed(t, s)
	return ids
}

// diskOps counts the disk operations during a call.
func diskOps(m *disktest.Mem, do func()) map[disktest.Op]int {
	ops := map[disktest.Op]int{}
	m.Fails(func(step disktest.Step) error { ops[step.Op]++; return nil })
	defer m.Fails(nil)
	do()
	return ops
}

func wantUnmerged(t *testing.T, s *Store, ready, waiting int) {
	t.Helper()
	if ids, n := s.Unmerged(7); len(ids) != ready || n != waiting {
		t.Fatalf("%d replicas are ready and %d wait, want %d and %d", len(ids), n, ready, waiting)
	}
}

func TestDeletingASnapshotCostsNothingForUnchangedChunks(t *testing.T) {
	for _, chunks := range []uint32{10, 100} {
		s, m := memStore(t)
		filledChunks(t, s, chunks)
		ops := diskOps(m, func() {
			must(t, s.MarkGone(7, 1, 2))
			wantUnmerged(t, s, 0, 0)
			must(t, s.Merge(idA, freely))
		})
		if len(ops) != 1 || ops[disktest.OpCommit] != 1 {
			t.Errorf("%d chunks: %v, want one commit", chunks, ops)
		}
		wantBytes(t, s, idA, inLayer(2), 0, pattern(1, bs))
		reported := inventory(s)[idA].Layer
		must(t, s.Close())
		sums, err := Sums(m, "cs")
		if must(t, err); reported != 2 || sums[0].Layer != 2 {
			t.Errorf("the inventory has layer %d, and the sums have %d, want 2", reported, sums[0].Layer)
		}
	}
}

func TestAWriteUsesTheFileThatItsLayerHasInherited(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, s.Flush(7, 1))
		must(t, s.MarkGone(7, 1, 3))
		top := inLayer(3)
		must(t, write(s, idA, top, bs, pattern(2, bs)))
		wantUnmerged(t, s, 0, 0)
		must(t, s.Flush(7, 1))
		m.Forgets(true)
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, top, 0, append(pattern(1, bs), pattern(2, bs)...))
	})
}

func TestAMergeWaitsUntilAnInheritedFileIsDurable(t *testing.T) {
	s, m := memStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.MarkGone(7, 1, 2))
	wantUnmerged(t, s, 1, 0)
	must(t, s.Merge(idA, freely))
	wantUnmerged(t, s, 0, 0)
	m.Forgets(true)
	m.Restart(true)
	_ = s.Close() // too late to save anything
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantUnmerged(t, s, 0, 1)
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	wantUnmerged(t, s, 0, 0)
	wantBytes(t, s, idA, inLayer(2), 0, pattern(1, bs))
}

func TestAFileAboveAnInheritedOneIsMergedLater(t *testing.T) {
	s, _ := memStore(t)
	filledChunks(t, s, 1)
	must(t, s.MarkGone(7, 1, 2))
	wantUnmerged(t, s, 0, 0)
	must(t, s.BeginLayer(7, 1, 2))
	wantUnmerged(t, s, 1, 0)
	must(t, s.Merge(idA, freely))
	wantUnmerged(t, s, 0, 0)
}
