package journal

import (
	"bytes"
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
	got := make([]byte, unit)
	must(t, j.get(got, unit+uint64(RoomFor(1))))
	golden := filepath.Join("testdata", "entry.record")
	if *update {
		must(t, os.WriteFile(golden, got, 0o644))
	}
	want, err := os.ReadFile(golden)
	if must(t, err); !bytes.Equal(got, want) {
		t.Error("an entry differs from the golden file")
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

func TestAnEntryBehindADamagedRecordCounts(t *testing.T) {
	m := disktest.NewMem(1)
	j, entries := withEntries(t, m)
	must(t, j.put([]byte("damage"), 2*unit))
	wantEntries(t, opened(t, m, 2, Options{}), 0, entries)
}

func TestNoDamagedPageHidesAnUnconfirmedEntry(t *testing.T) {
	for _, n := range []int{1, 2, 7, 8, 9, 20} {
		for off, end := uint64(0), uint64(page); off < end; off += page {
			m := disktest.NewMem(1)
			j := begun(t, m, Options{})
			var entries []Entry
			for i := range n {
				j.AppendEntry(chunk.ID{File: 7, Index: uint32(i)}, 0, func(e Entry) { entries = append(entries, e) })
			}
			must(t, j.Sync())
			end = j.Head().Off
			must(t, j.put(make([]byte, page), off))
			wantEntries(t, opened(t, m, 2, Options{}), 0, entries)
		}
	}
}

func TestAnEntryDoesNotWaitForSpace(t *testing.T) {
	j := begun(t, disktest.NewMem(1), Options{})
	appended := int64(0)
	for j.AppendEntry(chunk.ID{File: 7}, 0, func(Entry) { appended++ }) && appended <= testRing {
	}
	if appended != j.capacity()/(unit+roomForCopy) {
		t.Errorf("%d entries fit into %d bytes", appended, j.capacity())
	}
	must(t, j.Sync())
	if taken, used := j.taken.Load(), j.Stats().Used; taken != used {
		t.Errorf("%d bytes are taken, and %d used", taken, used)
	}
}
