package store

import (
	"encoding/binary"
	"fmt"
	"iter"
	"sync/atomic"
	"unsafe"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// tablePage is the number of codes in one page of a table, which covers 4 MiB of a chunk.
const tablePage = chunk.PageCodes

// codePage is a page of a table, as chunk.EncodeCodes writes it.
type codePage [tablePage * chunk.CodeSize]byte

// blankPage stands for every page without a code, until one is set. It is never modified.
var blankPage = new(codePage)

// table is the part of a layer's table that is in memory. Reads and writes of clients load only the
// pages that they need, because the tables of a large volume do not fit into memory. Pages are
// loaded while the replica's mu is held exclusively, and are dropped only all together.
type table struct {
	pages   []atomic.Pointer[codePage] // nil: not in memory
	missing int                        // pages that are not in memory
	size    uint32                     // bytes of codes in a page
	total   *atomic.Int64              // bytes of all tables of the store
}

func (s *Store) newTable(blocks uint32) *table {
	n := (blocks + tablePage - 1) / tablePage
	return &table{pages: make([]atomic.Pointer[codePage], n), missing: int(n), size: min(blocks, tablePage) * chunk.CodeSize, total: &s.cache.tables}
}

// blankTable returns the complete table of a new layer.
func (s *Store) blankTable(blocks uint32) *table {
	t := s.newTable(blocks)
	for i := range t.pages {
		t.put(uint32(i), blankPage)
	}
	return t
}

// complete reports whether all pages are in memory. t may be nil.
func (t *table) complete() bool { return t != nil && t.missing == 0 }

// covers reports whether the codes of a range are in memory. t may be nil.
func (t *table) covers(p span) bool {
	if t == nil || t.missing == 0 {
		return t != nil
	}
	for i := range p.pages() {
		if t.pages[i].Load() == nil {
			return false
		}
	}
	return true
}

// has reports whether the code of a block is in memory. t may be nil.
func (t *table) has(block uint32) bool { return t != nil && t.pages[block/tablePage].Load() != nil }

// pages yields the numbers of the table pages that have the codes of the range.
func (p span) pages() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		end := p.first() + uint32(p.count())
		for i := p.first() / tablePage; i*tablePage < end && yield(i); i++ {
		}
	}
}

// blankPages counts the pages of a range that have no code yet, and so take no space on the disk.
func (t *table) blankPages(p span) (n int64) {
	for i := range p.pages() {
		if t.pages[i].Load() == blankPage {
			n++
		}
	}
	return n
}

// put adds a page that was missing.
func (t *table) put(i uint32, page *codePage) {
	if page != blankPage && *page != *blankPage {
		t.total.Add(int64(t.size))
	} else {
		page = blankPage
	}
	t.pages[i].Store(page)
	t.missing--
}

// own returns a page that may be modified. Concurrent writes of other blocks may call it too.
func (t *table) own(i uint32) *codePage {
	if t.pages[i].Load() == blankPage && t.pages[i].CompareAndSwap(blankPage, new(codePage)) {
		t.total.Add(int64(t.size))
	}
	return t.pages[i].Load()
}

// present yields the blocks of a complete table that have a code.
func (t *table) present(blocks uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for first, n := range tableParts(0, blocks) {
			page := t.pages[first/tablePage].Load()
			for block := first; block < first+n && page != blankPage; block++ {
				if littleEndian(page.word(block).Load()) != chunk.Absent && !yield(block) {
					return
				}
			}
		}
	}
}

// isBlank reports whether a complete table has no code at all.
func (t *table) isBlank() bool {
	for i := range t.pages {
		if page := t.pages[i].Load(); page != blankPage && *page != *blankPage {
			return false
		}
	}
	return true
}

// part returns the encoded codes of n blocks, which lie on one page.
func (t *table) part(first, n uint32) []byte {
	return t.pages[first/tablePage].Load()[first%tablePage*chunk.CodeSize:][:n*chunk.CodeSize]
}

// tableParts divides n blocks by the pages of the table, and yields the first block and the number
// of blocks of each part.
func tableParts(first, n uint32) iter.Seq2[uint32, uint32] {
	return func(yield func(first, n uint32) bool) {
		for end := first + n; first < end; {
			next := min(end, (first/tablePage+1)*tablePage)
			if !yield(first, next-first) {
				return
			}
			first = next
		}
	}
}

// word returns a block's code as it lies in the page, in the byte order of the file. It is atomic
// because it may change while a whole layer is compared or verified.
func (p *codePage) word(block uint32) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&p[block%tablePage*chunk.CodeSize]))
}

func (l *layer) word(block uint32) *atomic.Uint32 {
	return l.table.pages[block/tablePage].Load().word(block)
}

func (l *layer) code(block uint32) uint32 { return littleEndian(l.word(block).Load()) }

func (l *layer) setCode(block, code uint32) {
	if l.blank.Load() {
		l.blank.Store(false)
	}
	l.table.own(block / tablePage).word(block).Store(littleEndian(code))
	if w := l.watch.Load(); w != nil {
		w.written(block)
	}
}

// setCodes sets the checksums of blocks whose data was just written.
func (l *layer) setCodes(first uint32, sums []uint32, data []byte) {
	l.open().overwrites.add(l, first, sums, data)
	for i, sum := range sums {
		block := first + uint32(i)
		if l.mayShow(block, sum) {
			l.r.log.ambiguous.add(block)
		}
		l.setCode(block, sum)
	}
}

// littleEndian converts a number between this machine's byte order and the file's.
func littleEndian(n uint32) uint32 {
	var b [chunk.CodeSize]byte
	binary.LittleEndian.PutUint32(b[:], n)
	return binary.NativeEndian.Uint32(b[:])
}

// loadTable reads the missing pages that have the codes of a range. The file is open, and the
// caller holds the replica's mu exclusively.
func (s *Store) loadTable(l *layer, p span) error {
	if l.table == nil {
		l.table = s.newTable(l.r.blocks)
	}
	t := l.table
	if t.covers(p) {
		return nil
	}
	var page *codePage
	for i := range p.pages() {
		if t.pages[i].Load() != nil {
			continue
		}
		if page == nil {
			page = new(codePage)
		}
		codes := pageCodes(page[:t.size])
		orphans, err := codes.read(l.f, l.format(), i*tablePage)
		if err == nil && len(orphans) > 0 && l.r.unverified == Sound {
			err = s.orphanCheck(l.r).erase(codes, l.f, l.format(), orphans)
		}
		if err != nil {
			return fmt.Errorf("%w: block table of layer %d: %w", storeapi.ErrIO, l.num, err)
		}
		if t.put(i, page); t.pages[i].Load() == page {
			page = nil
		}
	}
	l.blank.Store(t.complete() && t.isBlank())
	return nil
}

// dropTable removes the layer's table and summary from memory. The caller holds the replica's mu
// exclusively.
func (l *layer) dropTable() {
	if t := l.table; t != nil {
		for i := range t.pages {
			if page := t.pages[i].Load(); page != nil && page != blankPage {
				t.total.Add(-int64(t.size))
			}
		}
	}
	l.table, l.summary = nil, nil
	l.open().deferred.reset()
}
