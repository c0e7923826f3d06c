package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// layer is one chunk file of a replica. f, table and summary change only while the replica's mu is
// held exclusively. The code of a block is changed by the request that writes the block.
type layer struct {
	r    *replica
	num  uint32
	file uint32 // the number in the file's name and header: num, or that of a layer that was merged into it

	f       disk.File // nil: not open
	table   *table    // nil: no part of it is in memory
	summary *summary  // of the pages that are not in memory; nil: none

	used atomic.Bool  // used since the cache's hand passed
	slot int32        // its position in the cache's ring, from 1; 0: none; guarded by cache.mu
	pins atomic.Int32 // syncs in progress without the replica's lock; the file must stay open

	dirty       atomic.Bool // written since the last sync began
	unsynced    atomic.Bool // a sync or write has failed; the table is as it was then
	provisional atomic.Bool // the database marks the file as not durable (provisional.go)
	blank       atomic.Bool // valid with a complete table: no block has a code
	listed      bool        // in file.dirty; guarded by file.mu
	bypassing   bool        // in file.bypassed; guarded by file.mu
	queued      bool        // in the queue of writeback; guarded by its mu
	repairTried bool        // see mayRepair

	opened      atomic.Pointer[openFile] // set and cleared with f
	sync        batcher
	strayWrites atomic.Uint64 // counts writes and punches that may have changed data of blocks that are absent and stayed so

	watch atomic.Pointer[writeWatch] // set while a lower layer is being merged with this one
}

// ready reports whether the file is open and its whole table in memory.
func (l *layer) ready() bool { return l.table.complete() && l.f != nil }

// readyFor is ready for a request that needs only the codes of a range.
func (l *layer) readyFor(p span) bool { return l.table.covers(p) && l.f != nil }

// whole returns the range of the whole chunk.
func (r *replica) whole() span { return span{0, r.blocks * chunk.BlockSize} }

// load makes the layer ready for a range. The caller holds the replica's mu exclusively.
func (s *Store) load(l *layer, p span) error {
	if l.f == nil {
		f, h, err := s.openLayer(l)
		if isFileDamage(err) && l.mayRepair() {
			repaired, cause := malformedFile{s, l.header()}.repair()
			if l.repairTried = cause == nil; repaired { // only once, because each block is requested separately
				f, h, err = s.openLayer(l)
			}
		}
		if err != nil {
			return err
		}
		l.attach(f, h)
	}
	l.used.Store(true)
	return s.loadTable(l, p)
}

// created makes a layer ready whose empty file was just created.
func (s *Store) created(l *layer, f disk.File, blocks uint32) {
	l.table = s.blankTable(blocks)
	l.attach(f, chunk.Header{ID: l.r.id, Layer: l.file, Blocks: blocks})
	l.blank.Store(true)
}

// isBlank tells whether a table has no code at all.
func isBlank(table []byte) bool {
	for len(table) > 0 {
		n := min(len(table), len(zeros))
		if !bytes.Equal(table[:n], zeros[:n]) {
			return false
		}
		table = table[n:]
	}
	return true
}

// openLayer opens the file and checks that it is the right one.
func (s *Store) openLayer(l *layer) (disk.File, chunk.Header, error) {
	f, err := s.fs.Open(s.layerName(l.r.id, l.file))
	if err != nil {
		return nil, chunk.Header{}, fmt.Errorf("%w: layer %d: %w", storeapi.ErrIO, l.num, err)
	}
	h, err := checkHeader(f, l.header())
	if err != nil {
		return nil, h, errors.Join(err, f.Close())
	}
	return f, h, nil
}

// header returns the part of the file's header that identifies it.
func (l *layer) header() chunk.Header {
	return chunk.Header{ID: l.r.id, Layer: l.file, Blocks: l.r.blocks}
}

// offset returns the offset of a block in the file.
func (l *layer) offset(block uint32) int64 { return l.header().DataOffset(block) }

// checkHeader compares the header and size of a file with the expected ones, and returns the
// header.
func checkHeader(f disk.Raw, want chunk.Header) (chunk.Header, error) {
	p := disk.Buffer(chunk.HeaderSize)
	if _, err := f.ReadAt(p, 0); err != nil {
		return want, fmt.Errorf("%w: header of layer %d: %w", storeapi.ErrIO, want.Layer, err)
	}
	have, err := chunk.DecodeHeader(p)
	if err != nil {
		return want, fmt.Errorf("%w: layer %d: %w", storeapi.ErrIO, want.Layer, err)
	}
	if !have.SameFile(want) {
		return want, fmt.Errorf("%w: %w: header of layer %d is that of chunk %s, layer %d, with %d blocks",
			storeapi.ErrIO, chunk.ErrFormat, want.Layer, have.ID, have.Layer, have.Blocks)
	}
	size, err := f.Size()
	if err != nil {
		return have, fmt.Errorf("%w: layer %d: %w", storeapi.ErrIO, want.Layer, err)
	}
	if size != want.FileSize() {
		return have, fmt.Errorf("%w: %w: layer %d is %d bytes long, expected %d", storeapi.ErrIO, chunk.ErrFormat, want.Layer, size, want.FileSize())
	}
	return have, nil
}

// store writes whole blocks: first the data, then their codes. If the process is killed in between,
// a block does not match its checksum or, if it is new, is absent. The next start finds that: the
// chunk is in the activity log, so the replica is then unverified (R6). The write's notes
// show that the block is not corrupt. The caller holds the replica's mu.
func (s *Store) store(l *layer, first uint32, data []byte, sums []uint32) error {
	return s.storeFor(forData, l, first, data, sums)
}

// storeFor is store for a purpose that may use the reserve.
func (s *Store) storeFor(why purpose, l *layer, first uint32, data []byte, sums []uint32) error {
	n := uint32(len(data) / chunk.BlockSize)
	order, err := s.allocate(l, first, n, why)
	if err != nil {
		return err
	}
	if l.mimicsHole(first, sums[:n], data) {
		order = dataAhead
	}
	if err = s.storeAllocated(l, first, data, sums[:n], order); err != nil {
		s.deallocate(l, first, n)
	}
	return err
}

func (s *Store) storeAllocated(l *layer, first uint32, data []byte, sums []uint32, order writeOrder) error {
	defer s.notes.release(s.notes.store(s.notes.add(nil, l, first, sums)))
	done, direct, cause := l.writeData(data, first)
	if order == sumsDeferred {
		l.deferSums(first, uint32(len(sums)))
	}
	if order == dataAhead && (l.r.rebuild == nil || l.r.rebuild.complete) {
		if err := s.syncFirstWrite(l); err != nil {
			return err
		}
	}
	if cause != nil {
		_, err := s.storedPart(l, first, data[:done], sums, cause)
		return err
	}
	return s.storeSums(l, first, data, sums, direct)
}

// writeData writes the data of whole blocks. direct says that they went past the page cache. done
// counts only after an error.
func (l *layer) writeData(data []byte, first uint32) (done int, direct bool, err error) {
	if len(data) >= disk.MinDirect && l.r.rebuild == nil { // a pull holds the replica's lock exclusively, and should not wait for the disk
		if done, tried, err := l.writeDirect([][]byte{data}, first); tried {
			return done, err == nil, err
		}
	}
	done, err = l.f.WriteAt(data, l.offset(first))
	return done, false, err
}

// writeDirect writes the data of whole blocks past the page cache, if the disk prefers that.
// Otherwise it writes nothing, and tried is false.
//
// A direct write that runs out of space does not say which blocks it has overwritten, and each of
// those needs its new checksum. So the blocks are written again one by one. That gets at least as
// far, because they have space by now. A single larger write might store none of them.
func (l *layer) writeDirect(bufs [][]byte, first uint32) (done int, tried bool, err error) {
	off := l.offset(first)
	if tried, err = l.f.WriteDirect(bufs, off); !errors.Is(err, disk.ErrIncomplete) {
		return 0, tried || err != nil, err
	}
	for _, p := range bufs {
		for block := range slices.Chunk(p, chunk.BlockSize) {
			n, err := l.f.WriteAt(block, off+int64(done))
			if done += n; err != nil {
				return done, true, err
			}
		}
	}
	return done, true, nil
}

// allocate accounts for the space that n blocks still need, and prepares them to be written. If
// there is no space it changes nothing, as a merge of layers may have put data there already.
//
// It returns dataAhead if the data must be durable before their checksums are written. That is so
// if a block is lost, and must not read as zeros, and on file systems that do not tell which blocks
// were never written (write_first.go).
func (s *Store) allocate(l *layer, first, n uint32, why purpose) (order writeOrder, err error) {
	lacking := l.lacking(first, n)
	if lacking == 0 {
		return anyOrder, nil
	}
	if err := s.space.take(lacking, why); err != nil {
		return anyOrder, err
	}
	if err = s.roomInTable(l, first, n); err == nil && !s.noHoles {
		order, err = s.prepareFirstWrite(l, first, n)
	}
	if err != nil {
		s.deallocate(l, first, n)
		return anyOrder, err
	}
	if s.noHoles && l.isFirstWrite(first, n) {
		return dataAhead, nil
	}
	for i := range n {
		if l.code(first+i) == chunk.Lost {
			return dataAhead, nil
		}
	}
	return order, nil
}

// deallocate returns the space of blocks that were not written after all. Some of them may have
// been punched by allocate.
func (s *Store) deallocate(l *layer, first, n uint32) {
	l.strayWrites.Add(1)
	s.space.give(l.lacking(first, n))
	s.punchLeftovers(l, first, n)
}

// punchLeftovers punches the data that a refused write has left in blocks without codes for them,
// since other writes need the space.
func (s *Store) punchLeftovers(l *layer, first, n uint32) {
	if l.r.failed.Load() || l.mayHaveLeftData(first, n) && s.syncFirstWrite(l) != nil {
		l.noteLeftovers(first, n)
		return
	}
	some, err := l.punchAbsent(first, n, l.code)
	switch {
	case err != nil:
		_ = s.fail(l.r, "punch", err)
	case some:
		_ = s.syncHoles(l) // the next write assumes that the holes are durable
	}
}

// lacking returns how many bytes n blocks still need, as some of them have no data yet.
func (l *layer) lacking(first, n uint32) (bytes int64) {
	for i := range n {
		if !chunk.HasData(l.code(first + i)) {
			bytes += chunk.BlockSize
		}
	}
	return bytes
}

// storeSums stores the codes of blocks whose data are in the file, and appends the blocks to the
// journal.
func (s *Store) storeSums(l *layer, first uint32, data []byte, sums []uint32, direct bool) error {
	l.setCodes(first, sums, data)
	err := s.writeTable(l, first, uint32(len(sums)))
	s.markDirty(l)
	if err != nil {
		return err
	}
	return s.logChange(l, journal.Record{First: first, Blocks: uint32(len(sums)), Sums: sums, Data: data}, direct)
}

// storedPart handles a write that failed after some bytes. Blocks that were written completely get
// their new checksums. If a block is torn that had data before, the replica has failed. storedPart
// returns how many blocks are stored, which is none if their checksums are not.
func (s *Store) storedPart(l *layer, first uint32, done []byte, sums []uint32, cause error) (stored int, err error) {
	n := uint32(len(done) / chunk.BlockSize)
	torn := len(done)%chunk.BlockSize != 0 && chunk.HasData(l.code(first+n))
	l.strayWrites.Add(1)
	s.markDirty(l)
	if n > 0 {
		if err := s.storeSums(l, first, done[:n*chunk.BlockSize], sums[:n], false); err != nil {
			return 0, err
		}
	}
	if errors.Is(cause, disk.ErrNoSpace) && !torn {
		s.space.full()
		return int(n), storeapi.ErrNoSpace
	}
	return int(n), l.failWrite(s, "write", cause)
}

// roomInTable makes sure that the file has space for the codes of n blocks before any of them
// changes, if they lie on several pages. Otherwise some pages might get space, and others not. For
// a single page, writeTable handles that itself.
func (s *Store) roomInTable(l *layer, first, n uint32) error {
	if first/tablePage == (first+n-1)/tablePage {
		return nil
	}
	return s.takeTable(l, first, n)
}

// takeTable writes the present codes of n blocks, so that their pages have space on the disk.
func (s *Store) takeTable(l *layer, first, n uint32) error {
	for block, count := range tableParts(first, n) {
		if err := l.writeCodes(block, count, func(err error) error { return s.noRoom(l, err) }); err != nil {
			return err
		}
	}
	return nil
}

// writeTable writes the codes of n blocks from memory to the file.
func (s *Store) writeTable(l *layer, first, n uint32) error {
	for block, count := range tableParts(first, n) {
		if err := l.writeCodes(block, count, func(err error) error { return s.tableRefused(l, block, count, err) }); err != nil {
			return err
		}
	}
	return nil
}

// tableRefused handles a failed write of n codes on one page. If a new page got no space, it had no
// codes before, and nothing has changed.
func (s *Store) tableRefused(l *layer, first, n uint32, cause error) error {
	if l.open().deferred.overlaps(first, n) { // the file does not have their present codes
		return l.failWrite(s, "block table write", cause)
	}
	page, part := l.table.own(first/tablePage), make([]byte, n*chunk.CodeSize)
	if errors.Is(cause, disk.ErrNoSpace) && readCodes(l.f, l.format(), first, part) == nil && allBelowSums(part) {
		for i := range n {
			page.word(first + i).Store(binary.NativeEndian.Uint32(part[i*chunk.CodeSize:]))
		}
		l.strayWrites.Add(1) // the data were written before
		s.space.full()
		return storeapi.ErrNoSpace
	}
	return l.failWrite(s, "block table write", cause)
}

// allBelowSums tells whether no code in a part of a table stands for data.
func allBelowSums(part []byte) bool {
	for ; len(part) > 0; part = part[chunk.CodeSize:] {
		if chunk.HasData(binary.LittleEndian.Uint32(part)) {
			return false
		}
	}
	return true
}

// storeEmpty gives n blocks a code without data, and frees their space. It writes the codes first,
// so that a kill in between costs space, but no data. The caller holds the replica's mu.
func (s *Store) storeEmpty(l *layer, first, n, code uint32) error {
	var had int64
	changed, over, lower := false, false, l.r.chain(l.num-1)
	for i := range n {
		old := l.code(first + i)
		if chunk.HasData(old) {
			had++
			over = over || code != chunk.Absent && l.hides(lower, first+i)
		}
		changed = changed || old != code
	}
	if !changed {
		return nil
	}
	l.noteEmptied()
	over = over || code != chunk.Absent && l.mayHaveLeftData(first, n)
	if err := s.roomInTable(l, first, n); err != nil {
		return err
	}
	for i := range n {
		l.setCode(first+i, code)
	}
	l.cancelDeferred(first, n)
	err := s.writeTable(l, first, n)
	s.markDirty(l)
	switch {
	case err != nil:
	case had == 0 && !over:
		err = s.punchMoved(l, first, n)
	case over && code == chunk.Zeros && s.leave(l, first, n):
		s.space.give(had * chunk.BlockSize)
	case over:
		if err = s.syncFirstWrite(l); err == nil {
			err = s.punch(l, first, n, had)
		}
	default:
		err = s.punch(l, first, n, had)
	}
	if err != nil {
		if l.r.failed.Load() {
			l.noteLeftovers(first, n)
		}
		return err
	}
	return s.logChange(l, journal.Record{First: first, Blocks: n, Code: code}, false)
}

// punchMoved punches n blocks that had no data, if the file has some there nevertheless. A merge of
// layers may have put them there, and does not touch blocks that have got a code since.
func (s *Store) punchMoved(l *layer, first, n uint32) error {
	some, err := l.punchAbsent(first, n, l.code)
	if some {
		s.markDirty(l)
	}
	if err != nil {
		return l.failWrite(s, "punch", err)
	}
	return nil
}

// punch frees the space of n blocks, of which had have data.
func (s *Store) punch(l *layer, first, n uint32, had int64) error {
	l.strayWrites.Add(1)
	err := l.f.Punch(l.offset(first), int64(n)*chunk.BlockSize)
	s.markDirty(l) // again: a sync may have begun since the codes were written
	if err != nil {
		return l.failWrite(s, "punch", err)
	}
	s.space.give(had * chunk.BlockSize)
	return nil
}

// markDirty marks the layer as written, for the next flush.
func (s *Store) markDirty(l *layer) {
	if l.dirty.Load() {
		return
	}
	f := l.r.file
	f.mu.Lock()
	defer f.mu.Unlock()
	l.dirty.Store(true)
	f.list(l)
}

// list adds a layer to those that the next flush or checkpoint syncs. The caller holds f.mu.
func (f *file) list(l *layer) {
	if !l.listed {
		l.listed = true
		f.dirty = append(f.dirty, l)
	}
}
