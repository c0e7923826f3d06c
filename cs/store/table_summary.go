package store

import "pstorage/cs/chunk"

// summaryBits is the number of ranges in a summary. Each is 64 KiB of a chunk of the usual size.
const summaryBits = 1024

// summary says in which ranges a layer has no block, so that reads pass it without opening its
// file. It counts only for pages of the table that are not in memory. Codes change only in memory,
// and a page is summarized again when it leaves, so a summary is never out of date.
type summary struct {
	empty [summaryBits / 64]uint64
	pages chunk.Pages // that were examined
	unit  uint32      // blocks in a range, which divides a page
}

// lacks reports whether a block is known to be absent. m may be nil.
func (m *summary) lacks(block uint32) bool { return m != nil && bitmap(m.empty[:]).has(block/m.unit) }

// record summarizes the page that begins with a block's code.
func (m *summary) record(first uint32, codes pageCodes) {
	m.pages |= chunk.PageOf(first)
	size := m.unit * chunk.CodeSize
	for i := first / m.unit; len(codes) > 0; i, codes = i+1, codes[size:] {
		if isBlank(codes[:size]) {
			bitmap(m.empty[:]).add(i)
		} else {
			bitmap(m.empty[:]).remove(i)
		}
	}
}

func (l *layer) ensureSummary() *summary {
	if l.summary == nil {
		l.summary = &summary{unit: max(1, l.r.blocks/summaryBits)}
	}
	return l.summary
}

// summarizeFile examines the pages that are not in memory, so that the file is opened once rather
// than for each page. A doubtful page is left to the read that needs it. The layer is loaded, and
// the caller holds the replica's mu exclusively.
func (l *layer) summarizeFile() {
	m, w := l.ensureSummary(), scratches.Get().(*scratch)
	defer scratches.Put(w)
	codes := pageCodes(w.block[:l.table.size])
	for first := uint32(0); first < l.r.blocks; first += tablePage {
		if m.pages.Has(first) || l.table.has(first) {
			continue
		}
		m.pages |= chunk.PageOf(first)
		if orphans, err := codes.read(l.f, l.format(), first); err == nil && len(orphans) == 0 {
			m.record(first, codes)
		}
	}
}

// shrinkTable replaces the table by a summary. The lowest layer needs none, and the files of a
// failed replica may differ from their tables. The caller holds the replica's mu exclusively.
func (l *layer) shrinkTable() {
	if len(l.r.chain(l.num-1)) == 0 || l.r.failed.Load() {
		l.dropTable()
		return
	}
	m := l.ensureSummary()
	for first := uint32(0); l.table != nil && first < l.r.blocks; first += tablePage {
		if l.table.has(first) {
			m.record(first, l.table.part(first, min(tablePage, l.r.blocks)))
		}
	}
	l.dropTable()
	l.summary = m
}
