package store

import (
	"fmt"
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// failedAfterFlush returns a store in which only the journal has two flushed writes, because the
// sync of their file has failed and the kernel has evicted its pages. It also returns their data.
func failedAfterFlush(t *testing.T) (*Store, *disktest.Mem, []byte) {
	s, m := memStore(t, idA)
	must(t, s.Close())
	s = opened(t, m, "cs", Options{InternalJournal: journalSize, Bypass: func() bool { return false }})
	t.Cleanup(func() { _ = s.Close() })
	old, want := pattern(1, 4*bs), pattern(3, 4*bs)
	must(t, write(s, idA, access, 0, old))
	checkpointed(t, s)
	must(t, write(s, idA, access, 0, pattern(2, 4*bs)))
	must(t, write(s, idA, access, 0, want))
	must(t, s.Flush(idA.File, access.Epoch))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	l := s.lookup(idA).top()
	wantErr(t, s.syncLayer(l), storeapi.ErrIO)
	_, err := l.f.WriteAt(old, l.offset(0))
	must(t, err)
	return s, m, want
}

func TestFlushedWritesSurviveAFailedCheckpointAndAnEviction(t *testing.T) {
	for checkpoints := range 3 {
		t.Run(fmt.Sprint(checkpoints), func(t *testing.T) {
			s, m, want := failedAfterFlush(t)
			for range checkpoints {
				checkpointed(t, s)
			}
			m.Fails(nil)
			if v, err := repaired(s); err != nil || v.Bad != 0 {
				t.Errorf("%+v, %v", v, err)
			}
			if n := s.checkpointer.salvager.held(); n != 0 {
				t.Errorf("%d blocks are still held after the rewrite", n)
			}
			m.Forgets(true)
			wantBytes(t, cut(t, m, s, 1), idA, access, 0, want)
		})
	}
}

func TestARewriteOnAFailingDiskRunsNoCheckpoint(t *testing.T) {
	s, m, want := failedAfterFlush(t)
	failing(m, disktest.OpWrite, "00000000.", disk.ErrIO)
	before := s.journal.Stats().Checkpoints
	_, err := repaired(s)
	wantErr(t, err, storeapi.ErrIO)
	if n := s.journal.Stats().Checkpoints - before; n != 0 {
		t.Errorf("the attempt ran %d checkpoints", n)
	}
	m.Fails(nil)
	_, err = repaired(s)
	must(t, err)
	wantBytes(t, s, idA, access, 0, want)
}

func TestAFailedJournalIsSalvagedToo(t *testing.T) {
	s, m, want := failedAfterFlush(t)
	s.stopJournal() // so that the rewrite comes before the journal is retired
	s.checkpointer.quit = make(chan struct{})
	s.journal.Refuse(disk.ErrIO)
	m.Fails(nil)
	_, err := repaired(s)
	must(t, err)
	wantBytes(t, s, idA, access, 0, want)
}

func TestSalvagedBlocksAreRewrittenWhenTheStoreIsClosed(t *testing.T) {
	s, m, want := failedAfterFlush(t)
	failing(m, disktest.OpWrite, "00000000.", disk.ErrIO)
	_, err := repaired(s)
	wantErr(t, err, storeapi.ErrIO)
	m.Fails(nil)
	must(t, s.Close())
	m.Forgets(true)
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantBytes(t, s, idA, access, 0, want)
}

func TestOnlyTheLastRecordOfABlockIsSalvagedWithinTheLimit(t *testing.T) {
	target, free := &salvageTarget{blocks: salvagedBlocks{}}, 3
	data := func(first uint32, seed byte) *journal.Record {
		return &journal.Record{First: first, Blocks: 2, Sums: make([]uint32, 2), Data: append([]byte{seed}, make([]byte, 2*bs-1)...)}
	}
	if !target.add(data(0, 1), &free) || !target.add(data(0, 2), &free) || target.add(data(5, 3), &free) {
		t.Error("the limit does not count each block once")
	}
	target.add(&journal.Record{First: 1, Blocks: 1}, &free)
	if len(target.blocks) != 2 || free != 1 || target.blocks[0][0] != 2 || target.blocks[5][0] != 3 {
		t.Errorf("%d blocks are salvaged, and %d more may be", len(target.blocks), free)
	}
}
