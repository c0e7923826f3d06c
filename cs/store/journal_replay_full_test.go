package store

import (
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
)

// Blocks that were written and freed again before the server was killed need no space when the
// journal is replayed, even if other data have taken it.
func TestAJournalIsReplayedOnAFullDisk(t *testing.T) {
	for run := range 40 { // the files are replayed in parallel, so the disk fills up at different points
		power := run > 0
		s, m := journaledStore(t, journalSize, Options{}, idA, idB)
		must(t, write(s, idA, access, 0, pattern(1, 10*bs)))
		must(t, write(s, idA, access, 4*bs, pattern(2, bs)))
		must(t, s.Zero(idA, access, 5*bs, 5*bs, false))
		must(t, write(s, idB, access, 0, pattern(3, 5*bs)))
		must(t, s.Flush(7, 1))
		total, free, err := m.Space("cs")
		must(t, err)
		m.Limit(int64(total - free))
		m.Forgets(run%2 == 0)
		m.Restart(power)
		_ = s.Close()
		s = opened(t, m, "cs", Options{})
		t.Cleanup(func() { _ = s.Close() })
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
		must(t, s.ClearUnverified(idB, 1, 0, false, nobody))
		wantBytes(t, s, idA, access, 0, pattern(1, 4*bs))
		wantBytes(t, s, idA, access, 4*bs, pattern(2, bs))
		wantBytes(t, s, idA, access, 5*bs, make([]byte, 5*bs))
		wantBytes(t, s, idB, access, 0, pattern(3, 5*bs))
	}
}

// A short record can free a whole chunk, and a journal has room for millions of them. So the memory
// for a replay must depend only on the data written.
func TestAReplayOnAFullDiskRemembersNoBlockThatWasOnlyGivenBack(t *testing.T) {
	was := &saved{replicas: map[chunk.ID]record{idA: {state: InSync, layers: []uint32{1}}}, activity: map[chunk.ID]UnverifiedCause{idA: ProcessDied}}
	th := &fullDiskReplay{&replayer{was: was}, map[journaled]uint64{}}
	zeroed := journal.Record{ID: idA, Layer: 1, Blocks: chunk.MaxBlocks, Code: chunk.Zeros, Seq: 1}
	written := journal.Record{ID: idA, Layer: 1, First: 5, Blocks: 2, Sums: make([]uint32, 2), Seq: 2}
	again := zeroed
	again.Seq = 3
	for _, r := range []*journal.Record{&zeroed, &written, &again} {
		must(t, th.note(r))
	}
	if len(th.last) != 2 {
		t.Errorf("%d blocks are remembered", len(th.last))
	}
	for _, c := range []struct {
		r    *journal.Record
		last bool
	}{{&zeroed, false}, {&written, false}, {&again, true}} {
		if th.isLast(c.r, 5) != c.last || !th.isLast(&zeroed, 7) {
			t.Errorf("record %d is taken for the wrong one", c.r.Seq)
		}
	}
}
