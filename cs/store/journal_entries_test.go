package store

import (
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// cleanStore has clean replicas whose first block was written.
func cleanStore(t *testing.T, ids ...chunk.ID) (*Store, *disktest.Mem) {
	s, m := journaledStore(t, journalSize, Options{}, ids...)
	for _, id := range ids {
		must(t, write(s, id, access, 0, pattern(1, bs)))
		must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Index: id.Index, Version: 1}}))
	}
	return s, m
}

func TestTheFirstWriteToAnIdleChunkNeedsNoTransaction(t *testing.T) {
	for _, a := range []storeapi.Access{access, inLayer(2)} {
		s, m := cleanStore(t, idA, idB)
		changed := s.Changed()
		before, _ := s.JournalStats()
		must(t, write(s, idA, a, 0, pattern(2, bs)))
		must(t, s.Flush(7, 1))
		if after, _ := s.JournalStats(); s.Changed() != changed || after.Syncs != before.Syncs+2 {
			t.Errorf("layer %d: %d syncs of the journal; a transaction: %v", a.Layer, after.Syncs-before.Syncs, s.Changed() != changed)
		}
		m.Restart(true)
		sum, err := Check(m, "cs", func(p Problem) {
			if p.Severity == Damage {
				t.Errorf("layer %d: %v", a.Layer, p)
			}
		})
		if must(t, err); sum.Unverified != 1 {
			t.Errorf("layer %d: the check finds %+v", a.Layer, sum)
		}
		s = opened(t, m, "cs", Options{})
		if all := inventory(s); all[idA].Unverified != MachineDied || all[idA].Layer != a.Layer || all[idB].Unverified != Sound {
			t.Errorf("layer %d: %+v", a.Layer, all)
		}
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, a, 0, pattern(2, bs))
		must(t, s.Close())
	}
}

func TestAnEntryOutlastsItsRecord(t *testing.T) {
	for name, free := range map[string]func(*Store) error{"checkpoint": (*Store).checkpoint, "close": (*Store).closeJournal} {
		s, m := cleanStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(2, bs)))
		must(t, free(s))
		m.Restart(true)
		s = opened(t, m, "cs", Options{})
		if got := inventory(s)[idA]; got.Unverified != MachineDied {
			t.Errorf("after a %s: %+v", name, got)
		}
		must(t, s.Close())
	}
}

func TestAnEntryThatATransactionHasUndoneIsNotReplayed(t *testing.T) {
	s, m := cleanStore(t, idA)
	must(t, write(s, idA, inLayer(2), 0, pattern(2, bs)))
	must(t, s.Demote([]chunk.ID{idA}))
	must(t, s.Remove([]chunk.ID{idA}))
	prepared(t, s, idA)
	m.Restart(true)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if got := inventory(s)[idA]; got.Layer > 1 || got.Unverified != Sound {
		t.Errorf("the new replica is %+v", got)
	}
}

func TestAnEntryDoesNotMakeARenouncedReplicaCurrent(t *testing.T) {
	s, m := cleanStore(t, idA)
	must(t, write(s, idA, inLayer(2), 0, pattern(2, bs)))
	m.Restart(true)
	_, err := Renounce(m, "cs", true)
	must(t, err)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if got := inventory(s)[idA]; got.Unverified != Outdated {
		t.Errorf("%+v", got)
	}
}

func TestTheRemovalOfAReplicaCancelsItsPendingEntry(t *testing.T) {
	var a activity
	b := &batch{done: make(chan struct{})}
	a.adding = b
	a.removed()
	if a.added(b); a.open.Load() {
		t.Error("the next replica of the chunk would take writes without an entry")
	}
}

func TestAReplicaStaysInTheLogWhileItGetsALayer(t *testing.T) {
	s, _ := journaledStore(t, journalSize, Options{}, idA)
	r := s.lookup(idA)
	must(t, s.open(r, 0))
	r.log.adding = &batch{}
	must(t, s.MarkClean(7, 1, []storeapi.ChunkVersion{{Version: 1}}))
	if !r.log.open.Load() {
		t.Error("the end of the entry would mark the replica as logged, which it is not")
	}
}

func TestAJournalThatFailsWhileTheStoreRunsCostsNoCleanReplica(t *testing.T) {
	s, m := cleanStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	s.journal.Refuse(disk.ErrIO)
	must(t, s.db.commitStaged())
	must(t, s.db.submit(nil).wait())
	m.Restart(true)
	must(t, journal.Remove(m, "ssd"))
	_, err := LoseJournal(m, "cs")
	must(t, err)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if all := inventory(s); all[idA].State != Stale && all[idA].Unverified != Outdated || all[idB].Unverified != Sound {
		t.Errorf("%+v", all)
	}
}

func TestADiscardedJournalKeepsTheLayersOfItsReadableEntries(t *testing.T) {
	s, m := cleanStore(t, idA)
	must(t, write(s, idA, inLayer(2), 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	damaged := s.journal.Head()
	for range 2 {
		must(t, write(s, idA, inLayer(2), bs, pattern(3, bs)))
		must(t, s.Flush(7, 1))
	}
	m.Restart(false)
	f, err := m.Open("ssd/" + journal.FileName)
	must(t, err)
	_, err = f.WriteAt([]byte("damage"), 2*bs+int64(damaged.Off))
	must(t, err)
	_, err = LoseJournal(m, "cs")
	must(t, err)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	must(t, s.ClearUnverified(idA, 1, 1, true, nobody))
	wantBytes(t, s, idA, inLayer(2), 0, pattern(2, bs))
}
