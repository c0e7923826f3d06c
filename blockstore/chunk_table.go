package blockstore

import (
	"sync"
	"sync/atomic"
)

const tablePage = 256

// chunkTable finds chunks by index, without a lock. Pages and chunks are created when first needed
// and never removed, so a large volume that is empty takes little memory.
type chunkTable struct {
	mu    sync.Mutex // is held to add a page, and to replace the list
	pages atomic.Pointer[[]atomic.Pointer[chunkPage]]
}

type chunkPage [tablePage]atomic.Pointer[chunkState]

// list returns the pages. Those that do not exist are nil.
func (t *chunkTable) list() []atomic.Pointer[chunkPage] {
	if pages := t.pages.Load(); pages != nil {
		return *pages
	}
	return nil
}

// page returns the page of a chunk, or nil.
func (t *chunkTable) page(index uint32) *chunkPage {
	if pages := t.list(); int(index/tablePage) < len(pages) {
		return pages[index/tablePage].Load()
	}
	return nil
}

// addPage returns the page of a chunk, and creates it if needed.
func (t *chunkTable) addPage(index uint32) *chunkPage {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := int(index / tablePage)
	if old := t.list(); at >= len(old) {
		pages := make([]atomic.Pointer[chunkPage], max(at+1, 2*len(old)))
		for i := range old {
			pages[i].Store(old[i].Load())
		}
		t.pages.Store(&pages)
	}
	slot := &t.list()[at]
	slot.CompareAndSwap(nil, new(chunkPage))
	return slot.Load()
}

// find returns the chunk, or nil if the table does not have it.
func (t *chunkTable) find(index uint32) *chunkState {
	if page := t.page(index); page != nil {
		return page[index%tablePage].Load()
	}
	return nil
}

// get returns the chunk, and creates it if needed.
func (t *chunkTable) get(index uint32) *chunkState {
	page := t.page(index)
	if page == nil {
		page = t.addPage(index)
	}
	slot := &page[index%tablePage]
	if ch := slot.Load(); ch != nil {
		return ch
	}
	slot.CompareAndSwap(nil, &chunkState{index: index})
	return slot.Load()
}

// each calls f for every chunk in the table, until f returns false.
func (t *chunkTable) each(f func(*chunkState) bool) {
	pages := t.list()
	for p := range pages {
		page := pages[p].Load()
		if page == nil {
			continue
		}
		for i := range page {
			if ch := page[i].Load(); ch != nil && !f(ch) {
				return
			}
		}
	}
}
