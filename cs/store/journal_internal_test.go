package store

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
	"pstorage/itest/harness/blockdata"
)

var internalOptions = Options{InternalJournal: 1 << 20}

const (
	internalFile = "cs/" + internalName + "/" + journal.FileName
	largeWrite   = (smallWrite + 1) * bs
)

// internalStore has an internal journal, on a disk that loses all unsynced data with its power.
func internalStore(t *testing.T, ids ...chunk.ID) (*Store, *disktest.Mem) {
	t.Helper()
	m := disktest.NewMem(1)
	m.Forgets(true)
	must(t, Create(m, "cs"))
	s := opened(t, m, "cs", internalOptions)
	t.Cleanup(func() { _ = s.Close() })
	prepared(t, s, ids...)
	return s, m
}

// flushSyncs returns the names of the files that a flush syncs.
func flushSyncs(t *testing.T, s *Store, m *disktest.Mem) string {
	t.Helper()
	var names []string
	m.Fails(func(st disktest.Step) error {
		if st.Op == disktest.OpSync {
			names = append(names, path.Base(st.Name))
		}
		return nil
	})
	must(t, s.Flush(7, 1))
	m.Fails(nil)
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestAFlushSyncsTheInternalJournalAndWhatBypassedIt(t *testing.T) {
	s, m := internalStore(t, idA, idB)
	const fileA, fileB = "00000000.00000001", "00000001.00000001" // guarding a table page takes a second sync
	for _, c := range []struct {
		what      string
		inA, inB  int
		at        uint32
		wantSyncs string
	}{
		{"small writes", bs, bs, 0, "journal"},
		{"a large write", bs, largeWrite, 20 * bs, fileB + " " + fileB + " journal"},
		{"small writes again", bs, bs, 50 * bs, "journal"},
		{"only large writes", largeWrite, largeWrite, 100 * bs, fileA + " " + fileA + " " + fileB},
	} {
		must(t, write(s, idA, access, c.at, blockdata.Colliding(1, c.inA)))
		must(t, write(s, idB, access, c.at, blockdata.Colliding(2, c.inB)))
		if got := flushSyncs(t, s, m); got != c.wantSyncs {
			t.Errorf("after %s, a flush syncs %q, want %q", c.what, got, c.wantSyncs)
		}
	}
}

func TestAReplayDoesNotUndoAWriteThatBypassedTheJournal(t *testing.T) {
	for _, power := range []bool{false, true} {
		s, m := internalStore(t, idA)
		must(t, write(s, idA, access, 3*bs, blockdata.Colliding(1, 2*bs)))
		must(t, s.Flush(7, 1))
		before, _ := s.JournalStats()
		must(t, write(s, idA, access, 0, blockdata.Colliding(2, largeWrite)))
		if after, _ := s.JournalStats(); after.Used-before.Used > journal.RoomFor(2) {
			t.Errorf("%d bytes were journaled for two blocks", after.Used-before.Used)
		}
		if power {
			must(t, s.Flush(7, 1))
		}
		m.Restart(power)
		s = opened(t, m, "cs", internalOptions)
		must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
		wantBytes(t, s, idA, access, 0, blockdata.Colliding(2, largeWrite))
		must(t, s.Close())
	}
}

func TestSmallWritesBypassTheJournalOnlyOnAFastDiskWithRareFlushes(t *testing.T) {
	for _, fast := range []bool{false, true} {
		s, _ := internalStore(t, idA)
		if fast {
			s.writeback.limit.add(load{seeks: fastSeeks})
		}
		f := s.file(7, false)
		if s.prefersBypass(f, 1) {
			t.Error("the first small write bypasses the journal")
		}
		for range rareFlushes / bs {
			s.prefersBypass(f, 1)
		}
		for _, want := range []bool{fast, fast, false} { // before a flush, after it, and after the next one
			if s.prefersBypass(f, 1) != want {
				t.Errorf("fast disk %t: a small write bypasses the journal: %t", fast, !want)
			}
			must(t, s.Flush(7, 1))
		}
	}
}

func TestSmallWritesToANewLayerNeverBypassTheJournal(t *testing.T) {
	s, m := internalStore(t, idA)
	s.writeback.limit.add(load{seeks: fastSeeks})
	checkpointed(t, s)
	s.file(7, false).habit.rarely.Store(true)
	must(t, write(s, idA, inLayer(2), 0, pattern(1, bs)))
	if got := flushSyncs(t, s, m); got != "journal" {
		t.Errorf("a flush syncs %q, want only the journal", got)
	}
}

func TestAStoreGoesOnWhenItsInternalJournalFails(t *testing.T) {
	for _, op := range []disktest.Op{disktest.OpWrite, disktest.OpSync} {
		s, m := internalStore(t, idA, idB)
		must(t, write(s, idA, access, 0, blockdata.Colliding(1, bs)))
		must(t, s.Flush(7, 1))
		var reported error
		s.options.OnJournalDropped = func(cause error) { reported = cause }
		failing(m, op, internalName, disk.ErrIO)
		must(t, write(s, idB, access, 0, blockdata.Colliding(2, bs)))
		must(t, s.Flush(7, 1))
		if _, has := s.JournalStats(); has {
			t.Errorf("the journal is in use after a failed %s", op)
		}
		if reported == nil {
			t.Errorf("a failed %s is not reported", op)
		}
		must(t, write(s, idA, access, 0, blockdata.Colliding(3, bs))) // the journal has an older record of this block
		must(t, s.Flush(7, 1))
		s = cut(t, m, s, 1)
		wantBytes(t, s, idA, access, 0, blockdata.Colliding(3, bs))
		wantBytes(t, s, idB, access, 0, blockdata.Colliding(2, bs))
	}
}

func TestAWriteThatFindsTheInternalJournalFailedSurvivesAKill(t *testing.T) {
	s, m := internalStore(t, idA)
	must(t, write(s, idA, access, 0, blockdata.Colliding(1, bs)))
	must(t, s.Flush(7, 1))
	failing(m, disktest.OpWrite, internalName, disk.ErrIO)
	must(t, write(s, idA, access, 0, blockdata.Colliding(2, bs)))
	m.Restart(false)
	s = opened(t, m, "cs", internalOptions)
	defer s.Close()
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	wantBytes(t, s, idA, access, 0, blockdata.Colliding(2, bs))
}

func TestDamageOfTheLastRecordsDoesNotBringOlderOnesBack(t *testing.T) {
	s, m := internalStore(t, idA)
	must(t, write(s, idA, access, 0, blockdata.Colliding(1, 4*bs)))
	must(t, s.Flush(7, 1))
	last := s.journal.Head().Off
	must(t, write(s, idA, access, bs, blockdata.Colliding(2, bs)))
	must(t, s.Zero(idA, access, 2*bs, bs, true))
	m.Restart(false)
	f, err := m.Open(internalFile)
	must(t, err)
	_, err = f.WriteAt([]byte("rot"), 2*bs+int64(last)+1000) // behind the two headers, in the data of the record
	must(t, err)
	s = opened(t, m, "cs", internalOptions)
	defer s.Close()
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	wantBytes(t, s, idA, access, 0, slices.Concat(blockdata.Colliding(1, bs), blockdata.Colliding(2, bs), make([]byte, bs), blockdata.Colliding(1, 4*bs)[3*bs:]))
}

func TestATornJournalIsReportedUntilItsReplicasAreCleared(t *testing.T) {
	s, m := internalStore(t, idA)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Flush(7, 1))
	flip(t, m, internalFile, 3*bs+2000) // behind the two headers and the entry, in the data of the record
	wantAfterCrash := func(torn bool) {
		t.Helper()
		m.Restart(false)
		_ = s.Close()
		s = opened(t, m, "cs", internalOptions)
		if r := inventory(s)[idA]; r.TornJournal != torn || r.Unverified == Sound {
			t.Errorf("the replica is %+v", r)
		}
	}
	wantAfterCrash(true)
	wantAfterCrash(true)
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	must(t, write(s, idA, access, 0, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	wantAfterCrash(false)
	must(t, s.Close())
}

// That lets an administrator add a journal, and go back to a version without internal journals.
func TestAClosedStoreDoesNotNeedItsInternalJournal(t *testing.T) {
	s, m := internalStore(t, idA)
	must(t, write(s, idA, access, 0, blockdata.Colliding(1, bs)))
	must(t, s.Flush(7, 1))
	must(t, s.Close())
	if was, err := readState(m, "cs"); err != nil || was.journal != nil {
		t.Fatalf("a closed store has the journal %+v: %v", was.journal, err)
	}
	s = opened(t, m, "cs", Options{})
	must(t, write(s, idA, access, 0, blockdata.Colliding(2, bs)))
	must(t, s.Close())
	s = cut(t, m, opened(t, m, "cs", internalOptions), 1) // it reuses the file, with the old record
	wantBytes(t, s, idA, access, 0, blockdata.Colliding(2, bs))
	must(t, s.Close())
	must(t, AddJournal(m, "cs", "ssd", journalSize))
	if _, err := m.Open(internalFile); err == nil {
		t.Error("the internal journal takes space beside another one")
	}
}

func TestAMissingInternalJournalHasToBeGivenUpAfterACrash(t *testing.T) {
	s, m := internalStore(t, idA)
	must(t, write(s, idA, access, 0, blockdata.Colliding(1, bs)))
	must(t, s.Flush(7, 1))
	m.Restart(true)
	if info, err := Journal(m, "cs"); info != nil || err != nil {
		t.Errorf("a sound internal journal is shown: %+v, %v", info, err)
	}
	_, err := LoseJournal(m, "cs")
	wantErr(t, err, ErrNoJournal)
	must(t, m.Remove(internalFile))
	_, err = Open(m, "cs", internalOptions)
	wantErr(t, err, ErrJournal)
	if n, err := LoseJournal(m, "cs"); n != 1 || err != nil {
		t.Fatalf("%d replicas are incomplete: %v", n, err)
	}
	s = opened(t, m, "cs", internalOptions)
	defer s.Close()
	if got := inventory(s)[idA]; got.Unverified != Outdated {
		t.Errorf("the replica is %+v", got)
	}
}

func TestAStoreOnANearlyFullDiskHasNoInternalJournal(t *testing.T) {
	m := disktest.NewMem(1)
	m.Limit(2 * internalOptions.InternalJournal)
	must(t, Create(m, "cs"))
	s := opened(t, m, "cs", internalOptions)
	defer s.Close()
	if _, has := s.JournalStats(); has {
		t.Error("the journal takes half of the disk")
	}
}

func TestTheEntryOfAnInternalJournalNeverChanges(t *testing.T) {
	entry := journalState{id: journal.ID{1, 15: 16}, run: 3}
	golden := []byte{2, 1, 16: 16, 3, 24: 0}
	got, err := decodeJournal(golden)
	if must(t, err); *got != entry || !bytes.Equal(entry.encode(), golden) {
		t.Errorf("decoded %+v, encoded % x", got, entry.encode())
	}
	_, err = decodeJournal(append(golden, "folder"...))
	wantErr(t, err, ErrFormat)
}
