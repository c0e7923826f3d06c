package store

import (
	"errors"
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// layerOffset is where each layer above the first has a block, on the second page of its table.
func layerOffset(num uint32) uint32 { return pageSpan + num*16*bs }

// layeredStore is a pagedStore with layers up to top.
func layeredStore(t *testing.T, top uint32) (*Store, *disktest.Mem) {
	s, m := pagedStore(t)
	for num := uint32(2); num <= top; num++ {
		must(t, write(s, idA, inLayer(num), layerOffset(num), pattern(uint64(num), bs)))
	}
	must(t, s.Close())
	s = opened(t, m, "cs", Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s, m
}

// evictAll closes all files, as I/O elsewhere on the disk would.
func evictAll(s *Store) {
	limit := s.cache.maxFiles
	s.cache.maxFiles = 0
	for range 3 {
		s.trimCache()
	}
	s.cache.maxFiles = limit
}

func TestAReadOpensOnlyTheFileThatHasItsBlock(t *testing.T) {
	for _, top := range []uint32{3, 30} {
		s, m := layeredStore(t, top)
		wantOpens := func(want, off, seed uint32) {
			t.Helper()
			evictAll(s)
			ops := diskOps(m, func() { wantBytes(t, s, idA, inLayer(top), off, pattern(uint64(seed), bs)) })
			if ops[disktest.OpOpen] != int(want) {
				t.Errorf("%d layers, offset %d: %v, want %d opens", top, off, ops, want)
			}
		}
		wantOpens(1, layerOffset(top), top)
		wantOpens(top, 0, 0) // once after a start
		for page := range uint32(4) {
			wantOpens(1, page*pageSpan, page)
		}
		for num := uint32(2); num <= top; num++ {
			wantOpens(1, layerOffset(num), num)
		}
	}
}

func TestAPartialWriteOpensTwoFiles(t *testing.T) {
	for _, top := range []uint32{3, 30} {
		s, m := layeredStore(t, top)
		for page := range uint32(4) {
			want, off := pattern(uint64(page), bs), page*pageSpan
			copy(want[512:], pattern(9, 512))
			clear(want[1024:1536])
			ops := diskOps(m, func() { must(t, write(s, idA, inLayer(top), off+512, want[512:1024])) })
			if page > 0 && ops[disktest.OpOpen] != 2 { // the first one summarizes the layers
				t.Errorf("%d layers, page %d: %v", top, page, ops)
			}
			evictAll(s)
			must(t, s.Zero(idA, inLayer(top), off+1024, 512, false))
			wantBytes(t, s, idA, inLayer(top), off, want)
			evictAll(s)
		}
	}
}

func TestASummaryFollowsChangesOfItsLayer(t *testing.T) {
	s, _ := layeredStore(t, 3)
	want := func(seed uint64) {
		t.Helper()
		for range 2 {
			wantBytes(t, s, idA, inLayer(3), 0, pattern(seed, bs))
			evictAll(s)
		}
	}
	want(0)
	data := pattern(8, bs)
	must(t, s.ReplaceBlock(idA, inLayer(2), Replacement{Code: chunk.BlockSum(idA, 0, data), Data: data, If: func(uint32, []byte) bool { return true }}))
	want(8)
	must(t, errors.Join(write(s, idA, inLayer(3), bs*64, pattern(7, 4*bs)), s.MarkGone(7, 2, 3), s.Merge(idA, freely)))
	want(8)
	must(t, write(s, idA, inLayer(3), 0, pattern(9, bs)))
	want(9)
}

func TestAnUnreadablePageIsNotSummarizedAsEmpty(t *testing.T) {
	s, m := layeredStore(t, 2)
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpRead && strings.HasSuffix(step.Name, ".00000002") && step.Off == chunk.CodeOffset(tablePage) {
			return disk.ErrIO
		}
		return nil
	})
	wantBytes(t, s, idA, inLayer(2), 0, pattern(0, bs))
	evictAll(s)
	_, err := readAll(s, idA, inLayer(2), layerOffset(2), bs)
	wantErr(t, err, storeapi.ErrIO)
}
