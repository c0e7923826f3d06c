package store

import (
	"errors"
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// pageSpan is how many bytes of a chunk one page of its table covers.
const pageSpan = tablePage * bs

// pagedStore has a replica with four pages in its table, none of them in memory. Each page has one
// block with data.
func pagedStore(t *testing.T) (*Store, *disktest.Mem) {
	t.Helper()
	s, m := memStore(t)
	p := preparation(idA)
	p.Blocks = 4 * tablePage
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	for i := range uint32(4) {
		must(t, write(s, idA, access, i*pageSpan, pattern(uint64(i), bs)))
	}
	must(t, s.Close())
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s, m
}

func TestRequestsLoadOnlyThePagesOfTheTableThatTheyNeed(t *testing.T) {
	s, m := pagedStore(t)
	wantPages := func(n int64) {
		t.Helper()
		if got := s.cache.tables.Load(); got != n*disk.RawUnit {
			t.Errorf("%d bytes of the table are in memory, want %d pages", got, n)
		}
	}
	wantBytes(t, s, idA, access, 3*pageSpan, pattern(3, bs))
	wantPages(1)
	if s.Ready(idA, 1, pageSpan-bs, 2*bs) {
		t.Error("a write is ready whose codes are not in memory")
	}
	must(t, write(s, idA, access, pageSpan-bs, pattern(9, 2*bs)))
	wantPages(3)
	must(t, s.Flush(7, 1))
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, 0, pattern(0, bs))
	wantBytes(t, s, idA, access, pageSpan-bs, pattern(9, 2*bs))
	wantBytes(t, s, idA, access, 2*pageSpan, pattern(2, bs))
}

// A layer above a snapshot must freeze the one below, whichever of its pages has codes.
func TestALayerIsNotBlankBecauseThePagesInMemoryAre(t *testing.T) {
	s, m := pagedStore(t)
	above := access
	above.Layer = 2
	must(t, write(s, idA, above, 3*pageSpan, pattern(9, bs)))
	must(t, s.Close())
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	wantBytes(t, s, idA, above, 0, pattern(0, bs))
	wantErr(t, write(s, idA, access, 0, pattern(8, bs)), storeapi.ErrInvalid)
}

func TestALayerIsRewrittenWithPartOfItsTableInMemory(t *testing.T) {
	s, m := pagedStore(t)
	must(t, write(s, idA, access, 2*pageSpan, pattern(9, bs)))
	failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
	wantErr(t, s.Flush(7, 1), storeapi.ErrIO)
	m.Fails(nil)
	_, err := repaired(s)
	must(t, err)
	m.Forgets(true)
	s = cut(t, m, s, 1)
	wantBytes(t, s, idA, access, pageSpan, pattern(1, bs))
	wantBytes(t, s, idA, access, 2*pageSpan, pattern(9, bs))
}
