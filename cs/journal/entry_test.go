package journal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
)

// withEntries has two entries around a record of blocks, which a power cut may take for a torn
// tail.
func withEntries(t *testing.T, m *disktest.Mem) (j *Journal, entries []Entry) {
	j = begun(t, m, Options{})
	note := func(e Entry) { entries = append(entries, e) }
	j.AppendEntry(chunk.ID{File: 7, Index: 1}, 0, note)
	must(t, j.Append(sample(1, 1)))
	j.AppendEntry(chunk.ID{File: 7, Index: 2}, 3, note)
	must(t, j.Sync())
	return j, entries
}

func wantEntries(t *testing.T, j *Journal, from uint64, want []Entry) {
	t.Helper()
	if got, err := j.Entries(from, func() error { return nil }); err != nil || len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("entries %v, %v; want %v", got, err, want)
	}
}

func TestEntriesKeepTheirFormat(t *testing.T) {
	j, _ := withEntries(t, disktest.NewMem(1))
	record, head := make([]byte, unit), make([]byte, unit)
	must(t, j.get(record, unit+uint64(RoomFor(1))))
	_, err := j.f.ReadAt(head, j.header.slot())
	must(t, err)
	for name, got := range map[string][]byte{"entry.record": record, "entries.header": head} {
		golden := filepath.Join("testdata", name)
		if *update {
			must(t, os.WriteFile(golden, got, 0o644))
		}
		want, err := os.ReadFile(golden)
		if must(t, err); !bytes.Equal(got, want) {
			t.Errorf("%s differs from the golden file", name)
		}
	}
}

func TestEntriesAreReadApartFromBlocks(t *testing.T) {
	m := disktest.NewMem(1)
	_, entries := withEntries(t, m)
	j := opened(t, m, 2, Options{})
	wantEntries(t, j, 0, entries)
	wantEntries(t, j, entries[0].Seq+1, entries[1:])
	if got := replayed(t, j, map[int]Record{1: sample(1, 1)}); len(got) != 1 {
		t.Errorf("replayed records %v, want one", got)
	}
}

// afterPowerCut opens the journal without anything that was not synced, such as a confirmation.
func afterPowerCut(t *testing.T, m *disktest.Mem) *Journal {
	m.Forgets(true)
	m.Restart(true)
	return opened(t, m, 2, Options{})
}

func TestAnEntryBehindADamagedRecordCounts(t *testing.T) {
	m := disktest.NewMem(1)
	_, entries := withEntries(t, m)
	j := afterPowerCut(t, m)
	must(t, j.put([]byte("damage"), 2*unit))
	wantEntries(t, opened(t, m, 2, Options{}), 0, entries)
}

// appendEntries appends up to n entries, and returns those that the journal took.
func appendEntries(j *Journal, n int) (entries []Entry) {
	for i := range n {
		j.AppendEntry(chunk.ID{File: 7, Index: uint32(i)}, 0, func(e Entry) { entries = append(entries, e) })
	}
	return entries
}

func TestNoDamagedPageHidesAnUnconfirmedEntry(t *testing.T) {
	for _, n := range []int{1, 2, 7, 8, 9, 20} {
		for off := int64(0); off < ringOffset+int64(n)*unit; off += page {
			m := disktest.NewMem(1)
			j := begun(t, m, Options{})
			entries := appendEntries(j, n)
			must(t, j.Sync())
			_, err := afterPowerCut(t, m).f.WriteAt(make([]byte, page), off)
			must(t, err)
			wantEntries(t, opened(t, m, 2, Options{}), 0, entries)
		}
	}
}

func TestAnErasedEntryIsNoticed(t *testing.T) {
	for name, makeDurable := range map[string]func(*Journal) error{
		"by a sync":                 (*Journal).Sync,
		"by a sync after a write":   func(j *Journal) error { return errors.Join(j.WriteOut(), j.Sync()) },
		"by a checkpoint":           func(j *Journal) error { return errors.Join(j.Free(j.header.start), j.Sync()) },
		"and a write to it as well": func(j *Journal) error { return errors.Join(j.Sync(), j.Append(sample(1, 1)), j.Sync()) },
	} {
		t.Run("made durable "+name, func(t *testing.T) {
			for _, direct := range []bool{false, true} {
				m := disktest.NewMem(1)
				m.DirectWrites(direct)
				j := begun(t, m, Options{})
				entries := appendEntries(j, 30)
				must(t, makeDurable(j))
				must(t, afterPowerCut(t, m).put(make([]byte, testRing), 0))
				for range 2 { // an interrupted start keeps the evidence
					j = opened(t, m, 2, Options{})
					if wantEntries(t, j, 0, entries); !j.Torn() {
						t.Error("the journal does not count as torn")
					}
					must(t, j.Replayed(j.header.start))
				}
			}
		})
	}
}

func TestAnEntryThatLeavesTheHeaderIsConfirmed(t *testing.T) {
	m := disktest.NewMem(1)
	j := begun(t, m, Options{})
	for range 2 {
		appendEntries(j, 1)
		must(t, j.Sync())
	}
	must(t, afterPowerCut(t, m).put(make([]byte, testRing), 0))
	_, err := opened(t, m, 2, Options{}).Entries(0, func() error { return nil })
	wantErr(t, err, ErrDamaged)
}

func TestEntriesTakeOneSyncAndLeaveAWholeJournal(t *testing.T) {
	m := disktest.NewMem(1)
	j := begun(t, m, Options{})
	entries := appendEntries(j, 3)
	must(t, errors.Join(j.Sync(), j.Sync()))
	if syncs := j.Stats().Syncs; syncs != 1 {
		t.Errorf("%d syncs, want one", syncs)
	}
	j = afterPowerCut(t, m)
	if wantEntries(t, j, 0, entries); j.Torn() {
		t.Error("the journal counts as torn")
	}
}

func TestAnEntryDoesNotWaitForSpace(t *testing.T) {
	for ring, want := range map[int64]int{minRing: (minRing - page) / unit, 1 << 20: maxListed} {
		m := disktest.NewMem(1)
		must(t, Create(m, "ssd/j", testID, ring, 1))
		j := opened(t, m, 1, Options{})
		must(t, j.Begin())
		entries := appendEntries(j, 1000)
		if len(entries) != want {
			t.Errorf("a ring of %d bytes takes %d entries, want %d", ring, len(entries), want)
		}
		must(t, j.Sync())
		if taken, used := j.taken.Load(), j.Stats().Used; taken != used {
			t.Errorf("%d bytes are taken, and %d used", taken, used)
		}
		wantEntries(t, afterPowerCut(t, m), 0, entries)
	}
}
