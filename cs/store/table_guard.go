package store

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// guard tracks which pages of a layer's table are guarded (package chunk):
//
//  1. The first write of a code to an unguarded page writes the whole page, with markers.
//  2. After the next sync of the file, the header gets the page's flag.
//  3. The file is synced again. No recovery would restore the lost flag of a clean replica, and a
//     zeroed entry on its page would then read as an absent block. With a journal, a background
//     sync only leaves the layer dirty. The next checkpoint does this, unless a request needs it.
//
// A power cut therefore never leaves a flag without its page. If it interrupts these steps, the
// next write to the page, recovery of the replica or scrub repeats them.
type guard struct {
	first   sync.Mutex    // held while codes are written to a page that is not whole
	written atomic.Uint64 // chunk.Pages that were written whole
	marked  atomic.Bool   // all pages of a legacy file that have codes are whole

	header atomic.Pointer[chunk.Header] // as the file has it; valid while the file is open
}

// reset forgets the pages that are not guarded yet, because they may never reach the disk.
func (g *guard) reset() {
	g.written.Store(0)
	g.marked.Store(false)
}

// whole reports whether the page of a block's code has all of its markers.
func (g *guard) whole(block uint32) bool {
	return (g.header.Load().Guarded | chunk.Pages(g.written.Load())).Has(block)
}

// sync syncs the file, and durably guards the pages that were whole before. With later, it calls
// that instead of syncing the new flags.
func (g *guard) sync(f disk.File, later func()) error {
	old := g.header.Load()
	err := g.syncAndFlag(f)
	switch {
	case err != nil || g.header.Load() == old:
	case later != nil:
		later()
	default:
		if err = f.Sync(); err != nil {
			g.reset()
		}
	}
	return err
}

// syncAndFlag is sync for a caller that syncs the file again.
func (g *guard) syncAndFlag(f disk.File) error {
	old := g.header.Load()
	marked, written := g.marked.Load(), chunk.Pages(g.written.Load())
	if err := f.Sync(); err != nil {
		g.reset()
		return err
	}
	if written&^old.Guarded == 0 && !(marked && old.Plain()) {
		return nil
	}
	h := *old
	h.Guarded |= written
	h.Converted = h.Converted || marked
	if _, err := f.WriteAt(h.EncodeFlags(), chunk.FlagsOffset); err == nil { // or the next sync tries again
		g.header.Store(&h)
	}
	return nil
}

// format returns the header of the layer's open file.
func (l *layer) format() *chunk.Header { return l.open().guard.header.Load() }

// writeCodes writes the codes of n blocks on one page from memory to the file. No other request
// uses the blocks. refused handles an error before another request can write the page.
func (l *layer) writeCodes(first, n uint32, refused func(error) error) error {
	o := l.open()
	if !o.guard.whole(first) {
		o.guard.first.Lock()
		defer o.guard.first.Unlock()
	}
	var err error
	if o.guard.whole(first) {
		err = l.writeEntries(first, n, o.deferred.count.Load() > 0)
	} else {
		err = l.writePage(first / tablePage * tablePage)
	}
	if err != nil {
		return refused(err)
	}
	return nil
}

// writePage writes the whole page that begins with a block's code. No other request writes to the
// page meanwhile.
func (l *layer) writePage(first uint32) error {
	err := l.writeEntries(first, min(tablePage, l.r.blocks), true)
	if err == nil {
		l.open().guard.written.Or(uint64(chunk.PageOf(first)))
	}
	return err
}

// writeEntries writes n entries of one page. deferred says that some checksums may be deferred.
func (l *layer) writeEntries(first, n uint32, deferred bool) error {
	code := l.code
	if deferred {
		l.open().deferred.mu.Lock()
		defer l.open().deferred.mu.Unlock()
		code = l.fileCode
	}
	w := scratches.Get().(*scratch)
	defer scratches.Put(w)
	p := w.block[:0]
	for i := range n {
		p = binary.LittleEndian.AppendUint32(p, code(first+i))
	}
	return storeCodes(l.f, l.format(), first, p)
}

// storeCodes writes encoded codes to a file's table. It overwrites p.
func storeCodes(f disk.File, h *chunk.Header, first uint32, p []byte) error {
	_, err := f.WriteAt(h.EncodeTable(p, first), chunk.CodeOffset(first))
	return err
}

// writeUsedPage is writePage, except for a page that never had a code: the disk may be full.
func (l *layer) writeUsedPage(first uint32) error {
	if !l.format().Guarded.Has(first) && isBlank(l.table.part(first, min(tablePage, l.r.blocks))) {
		if hole, err := l.f.Hole(chunk.CodeOffset(first), disk.RawUnit); hole || err != nil {
			return err
		}
	}
	return l.writePage(first)
}

// guardAll makes the next sync guard every page that has a code, and reports whether that changes
// anything. Entries that were found damaged stay damaged. The layer is ready, and the caller holds
// r.mu exclusively.
func (l *layer) guardAll() (changed bool, err error) {
	for first := uint32(0); first < l.r.blocks; first += tablePage {
		if l.open().guard.whole(first) || isBlank(l.table.part(first, min(tablePage, l.r.blocks))) {
			continue
		}
		if changed, err = true, l.writePage(first); err != nil {
			return changed, err
		}
	}
	plain := l.format().Plain()
	l.open().guard.marked.Store(plain)
	return changed || plain, nil
}
