package image

import (
	"encoding/binary"
	"iter"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// pageEntries is the number of entries in a page of 4 KiB.
const pageEntries = 1024

type page [pageEntries]uint32

// entries is an allocation table in memory. Pages without any allocated cluster take no memory.
// Entries that are not being set can be read concurrently with set.
type entries struct {
	count int64
	pages []atomic.Pointer[page]
}

// readEntries reads the table of a file.
func readEntries(file File, count int64) (e entries, err error) {
	e.resize(count)
	buffer := make([]byte, min(int64(len(zeros)), entrySize*count))
	for i := int64(0); i < count; {
		b := buffer[:min(int64(len(buffer)), entrySize*(count-i))]
		if err := readFull(file, b, headerSize+entrySize*i); err != nil {
			return e, err
		}
		for len(b) > 0 {
			n := min(len(b), entrySize*pageEntries)
			e.decode(i, b[:n])
			i, b = i+int64(n/entrySize), b[n:]
		}
	}
	return e, nil
}

func (e *entries) decode(first int64, b []byte) {
	if block.IsZero(b) {
		return
	}
	for i := range len(b) / entrySize {
		e.set(first+int64(i), binary.LittleEndian.Uint32(b[entrySize*i:]))
	}
}

// get returns an entry; 0 beyond the end.
func (e *entries) get(i int64) uint32 {
	if i < e.count {
		if p := e.pages[i/pageEntries].Load(); p != nil {
			return p[i%pageEntries]
		}
	}
	return 0
}

func (e *entries) set(i int64, value uint32) {
	p := e.pages[i/pageEntries].Load()
	if p == nil {
		p = new(page)
		e.pages[i/pageEntries].Store(p)
	}
	p[i%pageEntries] = value
}

// resize changes the number of entries. New ones are 0.
func (e *entries) resize(count int64) {
	pages := make([]atomic.Pointer[page], clustersOf(count, pageEntries))
	for i := range min(len(pages), len(e.pages)) {
		pages[i].Store(e.pages[i].Load())
	}
	if rest := count % pageEntries; rest != 0 {
		if last := pages[len(pages)-1].Load(); last != nil {
			clear(last[rest:])
		}
	}
	e.count, e.pages = count, pages
}

// allocated yields the indexes of the entries that are not 0.
func (e *entries) allocated() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for n := range e.pages {
			p := e.pages[n].Load()
			for i := 0; p != nil && i < pageEntries; i++ {
				if p[i] != 0 && !yield(int64(n*pageEntries+i)) {
					return
				}
			}
		}
	}
}

// encode returns a range of entries as the file has them.
func (e *entries) encode(from, to int64) []byte {
	b := make([]byte, 0, entrySize*(to-from))
	for i := from; i < to; i++ {
		b = binary.LittleEndian.AppendUint32(b, e.get(i))
	}
	return b
}
