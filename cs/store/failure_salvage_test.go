package store

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// failedAfterFlush returns a store in which only the journal has two flushed writes, because the
// sync of their file has failed and the kernel has evicted its pages. It also returns their data.
// The other chunks have writes that precede them in the journal.
func failedAfterFlush(t *testing.T, others ...chunk.ID) (*Store, *disktest.Mem, []byte) {
	s, m := memStore(t, append(others, idA)...)
	must(t, s.Close())
	s = opened(t, m, "cs", Options{InternalJournal: journalSize, Bypass: func() bool { return false }})
	t.Cleanup(func() { _ = s.Close() })
	old, want := pattern(1, 4*bs), pattern(3, 4*bs)
	must(t, write(s, idA, access, 0, old))
	checkpointed(t, s)
	for _, id := range others {
		must(t, write(s, id, access, 0, old))
	}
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

func bothJournals(t *testing.T, test func(t *testing.T)) {
	t.Run("internal", test)
	t.Run("external", func(t *testing.T) {
		withJournal = journalSize
		defer func() { withJournal = 0 }()
		test(t)
	})
}

func TestFlushedWritesSurviveAFailedCheckpointAndAnEviction(t *testing.T) {
	for checkpoints := range 3 {
		t.Run(fmt.Sprint(checkpoints), func(t *testing.T) {
			bothJournals(t, func(t *testing.T) {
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
		})
	}
}

func TestACheckpointWaitsWhileFailedReplicasExceedTheSalvageLimit(t *testing.T) {
	bothJournals(t, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, m, want := failedAfterFlush(t, idB)
			s.options.maxSalvaged = 6
			failing(m, disktest.OpSync, "chunks", disk.ErrIO)
			before := s.journal.Stats().Checkpoints
			time.Sleep(2 * checkpointInterval)
			if n := s.journal.Stats().Checkpoints - before; n != 0 || !s.lookup(idB).failed.Load() {
				t.Fatalf("%d checkpoints have freed the journal", n)
			}
			m.Fails(nil)
			_, err := repaired(s)
			must(t, err)
			wantBytes(t, s, idA, access, 0, want)
			time.Sleep(2 * time.Second)
			if n := s.journal.Stats().Checkpoints - before; n != 1 {
				t.Errorf("%d checkpoints after the rewrite", n)
			}
		})
	})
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
	if !target.add(data(0, 1), &free) || !target.add(data(0, 2), &free) || !target.add(&journal.Record{First: 1, Blocks: 1}, &free) {
		t.Error("the limit does not count each block once")
	}
	if len(target.blocks) != 1 || free != 2 || target.blocks[0][0] != 2 {
		t.Errorf("%d blocks are salvaged, and %d more may be", len(target.blocks), free)
	}
	if !target.add(data(5, 3), &free) || target.add(data(6, 4), &free) {
		t.Error("the limit is not three blocks")
	}
}
