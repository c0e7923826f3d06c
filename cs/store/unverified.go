package store

import (
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// ClearUnverified implements Engine. New checksums are computed only in the
// layers from unflushed on or, if that is 0, in the one written last. Elsewhere, a block without
// a good copy keeps its checksum, which it does not match. last implies Clearing.LastResort.
func (s *Store) ClearUnverified(id chunk.ID, version uint64, unflushed uint32, last bool, other Other) error {
	return s.Clear(id, Clearing{Version: version, Unflushed: unflushed, Last: last, LastResort: last, Member: other})
}

// Clearing has the arguments of ClearUnverified, and further options.
type Clearing struct {
	Version    uint64
	Unflushed  uint32
	Last       bool    // no other replica that has lost as little can be the source
	LastResort bool    // no other replica at all can, so missing files and blocks do not fail the clearing
	ProvenOnly bool    // fail with ErrUnproven rather than guess the content of a block
	Trial      bool    // stay unverified, and fail with ErrUnproven if a block stays corrupt; needs ProvenOnly (R6trial)
	Member     Other   // asks the replicas whose blocks are current
	Behind     []Other // each asks one member that may lack unflushed writes
	Flushed    uint32  // the highest layer that those have completely

	// Guessed, if set, is called for each block whose content is guessed, with the checksum that it
	// failed.
	Guessed func(layer, block, checksum uint32)
	// Corrupt, if set, is called if the replica becomes the source although some blocks stay corrupt.
	Corrupt func(blocks int)
}

// Clear is ClearUnverified with options.
func (s *Store) Clear(id chunk.ID, how Clearing) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	r := s.lockOne(id, false)
	if r == nil {
		return chunkError(id, storeapi.ErrNoChunk)
	}
	defer r.ctl.Unlock()
	switch {
	case r.state == 0 || r.state == removing:
		return chunkError(id, storeapi.ErrNoChunk)
	case r.failed.Load():
		return chunkError(id, storeapi.ErrIO)
	case r.state == Stale, r.state == Syncing && !r.pulled:
		return chunkError(id, storeapi.ErrStaleReplica)
	case how.Version < r.version:
		return chunkError(id, storeapi.ErrStaleVersion{Have: r.version})
	}
	corrupt := 0
	if r.unverified != Sound {
		written := how.Unflushed == 0 // this may be the layer that was written last
		for _, l := range slices.Backward(r.layers) {
			w := &clearing{Clearing: how, torn: written || how.Unflushed != 0 && l.num >= how.Unflushed, noHoles: s.noHoles, notes: &s.notes}
			if err := s.clearLayer(r, l, w); err != nil {
				return chunkError(id, err)
			}
			corrupt += w.corrupt
			written = written && l.blank.Load() // a blank layer was only created ahead of a snapshot
		}
	}
	switch {
	case how.Trial && corrupt > 0:
		return chunkError(id, ErrUnproven)
	case how.Trial:
		return nil
	}
	err := s.admitted(r, how.Version)
	if err == nil && corrupt > 0 {
		s.reportBad(r, fmt.Sprintf("crash recovery has left %d corrupt blocks", corrupt), true)
		if how.Corrupt != nil {
			how.Corrupt(corrupt)
		}
	}
	return chunkError(id, err)
}

// clearLayer makes every block of a layer match its checksum. No request uses the file, since an
// unverified replica refuses all of them.
func (s *Store) clearLayer(r *replica, l *layer, w *clearing) error {
	r.mu.Lock()
	err := s.load(l, r.whole())
	if isFileDamage(err) && w.LastResort && l.f == nil {
		_, err = malformedFile{s, l.header()}.restore()
		if err = diskError(err); err == nil {
			err = s.load(l, r.whole())
		}
	}
	if err != nil {
		r.mu.Unlock()
		return err
	}
	w.r, w.l, w.f = r, l, l.f
	l.pins.Add(1) // keeps the cache from closing the file
	r.mu.Unlock()
	s.loaded(l)
	defer l.pins.Add(-1)
	if w.codes, err = readTable(w.f, *l.format(), s.orphanCheck(r)); err != nil {
		return diskError(err)
	}
	if !w.Last && w.erased() > tablePage { // another member is probably intact, and much faster
		return fmt.Errorf("%w: layer %d has lost a large part of its file", storeapi.ErrIO, l.num)
	}
	for block := range r.blocks {
		if err := w.clearBlock(block); err != nil {
			return err
		}
	}
	if _, err := l.punchAbsent(0, r.blocks, w.code); err != nil {
		return err
	}
	if w.absent+w.kept > 0 {
		s.logger.Warn("recovered blocks that were being written during a crash", "chunk", r.id.String(), "layer", l.num, "reverted", w.absent, "kept", w.kept)
	}
	if w.changed != 0 {
		defer l.reload() // it may have become blank
	}
	if err := w.storeTable(); err != nil {
		return s.fail(r, "block table write", err)
	}
	return s.syncFile(l, w.f, nil, func(err error) error { return s.fail(r, "sync", err) })
}

// storeTable writes the pages that have changed, and those that the crash has left unguarded.
func (w *clearing) storeTable() error {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	for block := range w.r.blocks {
		if w.l.code(block) != w.code(block) {
			w.l.setCode(block, w.code(block))
		}
	}
	for first := uint32(0); first < w.r.blocks; first += tablePage {
		if !w.changed.Has(first) {
			continue
		}
		if err := w.l.writeUsedPage(first); err != nil {
			return err
		}
	}
	_, err := w.l.guardAll()
	return err
}

// reload drops a layer's table from memory, so that the next use reads it again.
func (l *layer) reload() {
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	l.dropTable()
}

// clearing clears one layer.
type clearing struct {
	Clearing
	r       *replica
	l       *layer
	f       disk.File
	codes   []uint32 // with the orphans of a legacy file erased
	torn    bool     // blocks may have been on their way to the disk at the crash
	noHoles bool     // see Store
	notes   *writeNotes
	changed chunk.Pages
	absent  int // blocks that became absent, and show the layers below again
	kept    int // blocks that keep the data found on the disk
	corrupt int // blocks that still do not match their checksums
	buf     [chunk.BlockSize]byte
}

// erased counts the erased entries of the layer. Orphans do not count, since a crash leaves those.
func (w *clearing) erased() (n int) {
	h := w.l.format()
	for block := range w.r.blocks {
		if w.l.code(block) == h.Erased(block) {
			n++
		}
	}
	return n
}

// clearBlock applies crashRules to a block that does not match its checksum.
func (w *clearing) clearBlock(block uint32) error {
	if !chunk.HasData(w.code(block)) {
		return nil
	}
	data := w.buf[:]
	_, readErr := w.f.ReadAt(data, w.l.offset(block))
	if readErr != nil {
		data = nil
	} else if chunk.Verify(w.r.id, block, w.code(block), data) {
		return nil
	}
	b := newBadBlock(w.l.format(), block, w.code(block), data, w.occasion()|orphan.when(w.l.code(block) == chunk.Absent))
	if data != nil {
		sum := chunk.BlockSum(b.id, block, data)
		b.facts |= noted.when(w.notes.has(b.id, block, b.code, sum)) | notedOld.when(w.notes.has(b.id, block, sum, b.code))
	}
	b.addMember(w.Member(w.l.num, block))
	if r := decideBlock(b.facts); r.after != "" || r.do != replaceBlock && r.do != keepData {
		b.addOthers(askAll(w.Behind, w.l.num, block))
	}
	if r := decideBlock(b.facts); r.do == keepData && r.after != "" { // the search for holes is slow
		first, err := w.firstWrite(w.l.offset(block))
		if err != nil {
			return fmt.Errorf("%w: block %d: %w", storeapi.ErrIO, block, err)
		}
		b.facts |= hole.when(first)
	}
	err := w.apply(b, decideBlock(b.facts))
	if err != nil && readErr != nil {
		err = fmt.Errorf("%w (%v)", err, readErr)
	}
	if err != nil {
		return fmt.Errorf("layer %d, block %d: %w", w.l.num, block, err)
	}
	return nil
}

func (w *clearing) occasion() facts {
	return killed.when(w.r.unverified == ProcessDied) | inFlight.when(w.torn) | flushedLayer.when(w.l.num <= w.Flushed) |
		lastOfItsRank.when(w.Last) | lastResort.when(w.LastResort)
}

func (w *clearing) apply(b *badBlock, rule blockRule) error {
	if w.Trial && rule.corroborated { // the real clearing applies it, after the warning
		return nil
	}
	if rule.after != "" && w.ProvenOnly {
		return ErrUnproven
	}
	if rule.after != "" && w.Guessed != nil {
		w.Guessed(w.l.num, b.number, b.code)
	}
	switch rule.do {
	case awaitAnswer:
		return ErrNoAnswer
	case refuseAsSource:
		return fmt.Errorf("%w: the block is missing or unreadable", storeapi.ErrIO)
	case replaceBlock:
		return w.replace(b.number, b.answers[rule.from])
	case makeAbsent:
		w.absent++
		w.setCode(b.number, chunk.Absent)
	case keepData:
		w.kept++
		w.setCode(b.number, chunk.BlockSum(w.r.id, b.number, b.data))
	default:
		w.corrupt++
	}
	return nil
}

func (w *clearing) replace(block uint32, with Answer) error {
	if with.Kind == Marker {
		w.setCode(block, with.Code)
		return nil
	}
	if _, err := w.f.WriteAt(with.Data, w.l.offset(block)); err != nil {
		return diskError(err)
	}
	w.setCode(block, chunk.BlockSum(w.r.id, block, with.Data))
	return nil
}

// smallestBlock is the smallest block size of file systems.
const smallestBlock = 512

// firstWrite tells whether this was the first write of a block in its layer. In that case, a part
// of its place is still a hole; usually all of it or nothing.
func (w *clearing) firstWrite(off int64) (bool, error) {
	if w.noHoles {
		return false, nil
	}
	for end := off + chunk.BlockSize; off < end; off += smallestBlock {
		if hole, err := w.f.Unwritten(off, smallestBlock); hole || err != nil {
			return hole, err
		}
	}
	return false, nil
}

func (w *clearing) code(block uint32) uint32 { return w.codes[block] }

func (w *clearing) setCode(block, code uint32) {
	w.codes[block] = code
	w.changed |= chunk.PageOf(block)
}
