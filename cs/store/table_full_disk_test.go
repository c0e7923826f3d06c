package store

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

// longTable is a store with a replica whose table has four pages. Each takes space with its first
// code.
func longTable(t *testing.T) (*Store, *disktest.Mem) {
	t.Helper()
	s, m := memStore(t)
	p := preparation(idA)
	p.Blocks = 4 * tablePage
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	return s, m
}

// TestAFullDiskHarmsNoReplicaWithALongTable, whichever part of a write still finds space.
func TestAFullDiskHarmsNoReplicaWithALongTable(t *testing.T) {
	bothWays(t, testAFullDiskHarmsNoReplicaWithALongTable)
}

func testAFullDiskHarmsNoReplicaWithALongTable(t *testing.T) {
	const first, third = (tablePage - 2) * bs, 2 * tablePage * bs
	data, fresh := pattern(1, 2*bs), pattern(2, 4*bs)
	for name, change := range map[string]func(s *Store) error{
		"a write": func(s *Store) error { return write(s, idA, access, first, fresh) },
		"a batch": func(s *Store) error { return writeAsBatch(s, idA, access, first, fresh) },
		"an atomic write": func(s *Store) error {
			return s.WriteAtomic(idA, access, first, sumsOf(idA, first, fresh), fresh)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := longTable(t)
			must(t, write(s, idA, access, first, data))
			must(t, write(s, idA, access, third, data))
			limited(t, m, s, 2)
			wantErr(t, change(s), storeapi.ErrNoSpace)
			wantBytes(t, s, idA, access, third, data)
			_, err := readAll(s, idA, access, first, 4*bs)
			must(t, err)
			m.Limit(0)
			must(t, change(s))
			must(t, s.Close())
			_, err = Check(m, "cs", func(p Problem) { t.Errorf("%s", p) })
			must(t, err)
		})
	}
}

// TestADiscardOnAFullDiskGivesSpaceBack, although some of its blocks were never written, and need
// space for their codes. The client may repeat it until it succeeds.
func TestADiscardOnAFullDiskGivesSpaceBack(t *testing.T) {
	bothWays(t, testADiscardOnAFullDiskGivesSpaceBack)
}

func testADiscardOnAFullDiskGivesSpaceBack(t *testing.T) {
	s, m := longTable(t)
	must(t, write(s, idA, access, tablePage*bs, pattern(1, 4*bs)))
	limited(t, m, s, 0)
	discard := func() error { return s.Zero(idA, access, 0, 4*tablePage*bs, false) }
	wantErr(t, discard(), storeapi.ErrNoSpace) // the first page was refused before the second freed space
	must(t, discard())
	codes := make([]uint32, 4*tablePage)
	must(t, s.Table(idA, access, 0, 4*tablePage*bs, codes, false))
	for i, code := range codes {
		if code != chunk.Zeros {
			t.Fatalf("block %d has code %d", i, code)
		}
	}
}

// The merge has to wait, because the lower layer has no space for the second page of its table.
func TestAFullDiskPutsAMergeOfLongTablesOff(t *testing.T) {
	bothWays(t, testAFullDiskPutsAMergeOfLongTablesOff)
}

func testAFullDiskPutsAMergeOfLongTablesOff(t *testing.T) {
	lower, upper := pattern(1, 4*bs), pattern(2, bs)
	top := access
	top.Layer = 2
	s, m := longTable(t)
	for _, page := range []uint32{0, 2} {
		must(t, write(s, idA, access, page*tablePage*bs, lower))
	}
	for _, page := range []uint32{0, 1, 2} {
		must(t, write(s, idA, top, page*tablePage*bs, upper))
	}
	must(t, s.Flush(7, 1))
	must(t, s.MarkGone(7, 1, 2))
	limited(t, m, s, 0)
	wantErr(t, s.Merge(idA, freely), storeapi.ErrNoSpace)
	m.Limit(0)
	for range 2 {
		for _, page := range []uint32{0, 2} {
			wantBytes(t, s, idA, top, page*tablePage*bs, append(upper[:bs:bs], lower[bs:]...))
		}
		wantBytes(t, s, idA, top, tablePage*bs, upper)
		must(t, s.Merge(idA, freely))
	}
}

// If a merge finds no space for the codes of moved blocks, it frees their data until the next
// attempt, as clients need the space.
func TestAMergeWithoutRoomForCodesTakesNoSpace(t *testing.T) {
	s, m := longTable(t)
	top := access
	top.Layer = 2
	must(t, write(s, idA, access, tablePage*bs, pattern(1, 4*bs)))
	must(t, write(s, idA, top, 0, pattern(2, 8*bs)))
	must(t, s.Flush(7, 1))
	must(t, s.MarkGone(7, 1, 2))
	limited(t, m, s, 4)
	_, free, before := s.Space()
	for range 2 {
		wantErr(t, s.Merge(idA, freely), storeapi.ErrNoSpace)
		if _, left, now := s.Space(); left != free || now != before {
			t.Errorf("%d bytes are counted as used, and %d free: %d and %d before", now, left, before, free)
		}
		s.space.budget.Store(1 << 30)
	}
	m.Limit(0)
	must(t, s.Merge(idA, freely))
	wantBytes(t, s, idA, top, tablePage*bs, pattern(1, 4*bs))
}

// If a merge punches data that a write has left, the hole is durable, as the next write relies on
// it.
func TestAMergeWithoutRoomLeavesNothingForTheNextWrite(t *testing.T) {
	lower, fresh := pattern(1, 64*bs), pattern(3, bs)
	for seed := range effort.Seeds(t, 30) {
		m := disktest.NewMem(seed)
		created(t, m, "cs")
		c := &cutOff{t: t, m: m, s: opened(t, m, "cs", Options{}), at: access}
		p := preparation(idA)
		p.Blocks = 4 * tablePage
		must(t, errors.Join(c.s.Prepare([]Preparation{p})...))
		c.write(0, lower)
		c.at.Layer = 2
		c.write(tablePage, pattern(2, 80*bs))
		c.flush()
		c.s.mergeLast = 0
		must(t, c.s.MarkGone(7, 1, 2))
		limited(t, m, c.s, mergeStep)
		steps := 0
		wantErr(t, c.s.Merge(idA, func(int) error {
			if steps++; steps == 2 {
				wantErr(t, write(c.s, idA, c.at, 0, pattern(4, bs)), storeapi.ErrNoSpace)
				c.flush()
			}
			return nil
		}), storeapi.ErrNoSpace)
		m.Limit(0)
		c.write(0, fresh)
		c.power()
		c.wantOneOf("a first write", 0, lower[:bs], fresh)
		must(t, c.s.Close())
	}
}
