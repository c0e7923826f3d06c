package store

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

const (
	// notesName is the file of the write notes in the store's directory. Part of the format.
	notesName = "state.notes"
	noteSize  = 8
	// noteSlot is the part of the file that one write uses for up to 512 blocks.
	noteSlot = 4096
	// reservedNotes is allocated in advance, for overwrites on a full disk.
	reservedNotes = 8 * noteSlot
	// maxNotes bounds the file when crashes follow each other before the replicas are cleared.
	maxNotes = 4096 * noteSlot
)

// writeNotes tell an interrupted overwrite from corruption after the process was killed.
//
// A write stores its data and then its checksums, so a kill in between leaves blocks that fail
// them. The write therefore first stores a note of each block that it overwrites: a hash of the
// block's place, its old checksum and its new one. A block that still has the old checksum and
// matches the new one is exactly what a client has sent. The note of a completed write proves
// nothing, because the old checksum is gone.
//
// Notes need to survive only the process, so they are never synced. A missing note costs no more
// than the warning torn-blocks-kept, so errors are ignored. One that survives a power failure does
// not avoid the warning, but spares the wait for a member that is down (crashRules).
type writeNotes struct {
	f       disk.File // nil: no notes are written
	earlier []uint64  // of the processes that crashed, sorted

	mu   sync.Mutex
	free []*notePage // the last is reused first, so that few pages become dirty
	end  int64
}

// notePage is a slot of the file, with its buffer. The pages of one write form a list.
type notePage struct {
	off   int64
	notes []byte
	next  *notePage
}

// open keeps the notes of earlier processes if a replica may need them.
func (n *writeNotes) open(fsys disk.FS, dir string, needed bool) {
	f, err := fsys.Open(dir + "/" + notesName)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = fsys.Create(dir + "/" + notesName)
	}
	if err != nil {
		return
	}
	n.f = f
	if size, err := f.Size(); err == nil && needed {
		n.load(min(size, maxNotes))
		if size < maxNotes {
			n.end = (size + noteSlot - 1) / noteSlot * noteSlot
		}
	}
	if f.Truncate(n.end) == nil {
		_, _ = f.WriteAt(make([]byte, reservedNotes), n.end)
	}
}

func (n *writeNotes) load(size int64) {
	all := make([]byte, size/noteSize*noteSize)
	_, _ = n.f.ReadAt(all, 0)
	for note := range slices.Chunk(all, noteSize) {
		n.earlier = append(n.earlier, binary.LittleEndian.Uint64(note))
	}
	slices.Sort(n.earlier)
	n.earlier = slices.Clone(slices.Compact(n.earlier))
}

func (n *writeNotes) close() {
	if n.f != nil {
		_ = n.f.Close()
	}
}

// has reports whether a crashed process has begun to change a block from one checksum to another.
func (n *writeNotes) has(id chunk.ID, block, from, to uint32) bool {
	_, found := slices.BinarySearch(n.earlier, chunk.WriteNote(id, block, from, to))
	return found
}

// add adds the notes of blocks that are about to be written to a write's pages, which are nil at
// first.
func (n *writeNotes) add(pages *notePage, l *layer, first uint32, sums []uint32) *notePage {
	for i, sum := range sums {
		block := first + uint32(i)
		old := l.code(block)
		if !chunk.HasData(old) || n.f == nil { // the block stays without data until its checksum is stored
			continue
		}
		if pages == nil || len(pages.notes) == noteSlot {
			pages = n.take(pages)
		}
		pages.notes = binary.LittleEndian.AppendUint64(pages.notes, chunk.WriteNote(l.r.id, block, old, sum))
	}
	return pages
}

func (n *writeNotes) take(next *notePage) (p *notePage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := len(n.free) - 1; last >= 0 {
		p, n.free = n.free[last], n.free[:last]
	} else {
		p = &notePage{off: n.end}
		n.end += noteSlot
	}
	p.notes, p.next = p.notes[:0], next
	return p
}

// store writes a write's pages. They stay in the file until release.
func (n *writeNotes) store(pages *notePage) *notePage {
	for p := pages; p != nil; p = p.next {
		_, _ = n.f.WriteAt(p.notes, p.off)
	}
	return pages
}

func (n *writeNotes) release(pages *notePage) {
	if pages == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for p := pages; p != nil; p = p.next {
		n.free = append(n.free, p)
	}
}
