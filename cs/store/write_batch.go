package store

import (
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

var _ storeapi.BatchWriter = (*Store)(nil)

// batchData has lists of buffers for disk.File.WritevAt, for reuse.
var batchData = sync.Pool{New: func() any { return new([][]byte) }}

// WriteBatch implements BatchWriter.
func (s *Store) WriteBatch(id chunk.ID, a storeapi.Access, batch []storeapi.Part) {
	if !a.Discard && s.writeBatch(id, a, batch) {
		if err := s.settled(nil); err != nil {
			for i := range batch {
				batch[i].Err = chunkError(id, err)
			}
		}
		return
	}
	for i := range batch {
		w := &batch[i]
		w.Err = s.Write(id, a, w.Off, w.Data, w.Sums, false)
	}
}

// writeBatch does the writes if all of them are admitted. Otherwise it returns false.
func (s *Store) writeBatch(id chunk.ID, a storeapi.Access, batch []storeapi.Part) (admitted bool) {
	r, err := s.admit(id, a)
	if err != nil {
		return false
	}
	p, room, ok := batchSpan(id, a, batch)
	if !ok {
		return false
	}
	s.pace(r.file)
	room, err = s.reserve(room)
	if err != nil {
		return false
	}
	defer s.release(room)
	l, err := s.enter(r, a, p, forDiscard)
	if err != nil {
		return false
	}
	defer r.mu.RUnlock()
	stored := s.storeBatch(l, p, batch)
	if stored == p.count() {
		r.rebuild.written(l, p.first(), uint32(stored))
		return true
	}
	// The disk is full, or has failed. Do the remaining writes one by one, so that each gets its own
	// result.
	for i := range batch {
		w := &batch[i]
		skip := min(stored, len(w.Sums))
		stored -= skip
		if w.Err = r.admitWrite(a, span{w.Off, uint32(len(w.Data))}); w.Err == nil && skip < len(w.Sums) {
			w.Err = s.store(l, w.Off/chunk.BlockSize+uint32(skip), w.Data[skip*chunk.BlockSize:], w.Sums[skip:])
		}
		if w.Err == nil {
			r.rebuild.written(l, w.Off/chunk.BlockSize, uint32(len(w.Sums)))
		}
		w.Err = chunkError(id, w.Err)
	}
	return true
}

// batchSpan returns the range of a batch, and the space that it takes in the journal. ok tells
// whether the parts follow each other, and match their checksums.
func batchSpan(id chunk.ID, a storeapi.Access, batch []storeapi.Part) (all span, room int64, ok bool) {
	all.off = batch[0].Off
	for i := range batch {
		w := &batch[i]
		p := span{w.Off, uint32(len(w.Data))}
		if all.end() != uint64(w.Off) || len(w.Data) == 0 || all.end()+uint64(len(w.Data)) > chunk.MaxBlocks*chunk.BlockSize ||
			!p.whole() || p.count() != len(w.Sums) {
			return all, 0, false
		}
		if !a.Summed && !verify(id, p, w.Data, w.Sums) {
			return all, 0, false
		}
		all.length += p.length
		room += journal.RoomFor(p.count())
	}
	return all, room, true
}

// storeBatch is store for a batch. It stores as many blocks as it can, and returns their number.
// The caller holds the replica's mu.
func (s *Store) storeBatch(l *layer, p span, batch []storeapi.Part) (stored int) {
	first, n := p.first(), uint32(p.count())
	order, err := s.allocate(l, first, n, forData)
	if err != nil {
		return 0
	}
	ahead := order == dataAhead
	for i := range batch {
		ahead = ahead || l.mimicsHole(batch[i].Off/chunk.BlockSize, batch[i].Sums, batch[i].Data)
	}
	if !ahead {
		stored = s.storeParts(l, first, n, batch, order)
	}
	if stored < int(n) {
		s.deallocate(l, first, n)
	}
	return stored
}

// storeParts writes the data, then the codes, and appends the blocks to the journal.
func (s *Store) storeParts(l *layer, first, n uint32, batch []storeapi.Part, order writeOrder) (stored int) {
	var notes *notePage
	for i := range batch {
		notes = s.notes.add(notes, l, batch[i].Off/chunk.BlockSize, batch[i].Sums)
	}
	defer s.notes.release(s.notes.store(notes))
	done, direct, err := s.writeParts(l, first, batch)
	if order == sumsDeferred {
		l.deferSums(first, n)
	}
	if err != nil {
		var data []byte
		var sums []uint32
		for i := range batch {
			data, sums = append(data, batch[i].Data...), append(sums, batch[i].Sums...)
		}
		stored, _ = s.storedPart(l, first, data[:done], sums, err) // the next write will get the same error, or find that the replica has failed
		return stored
	}
	for i := range batch {
		l.setCodes(batch[i].Off/chunk.BlockSize, batch[i].Sums, batch[i].Data)
	}
	err = s.writeTable(l, first, n)
	s.markDirty(l)
	if err != nil {
		return 0
	}
	bypass := s.account(l, first, n, !direct)
	for i := range batch {
		w := &batch[i]
		rec := journal.Record{First: w.Off / chunk.BlockSize, Blocks: uint32(len(w.Sums)), Sums: w.Sums, Data: w.Data}
		w.Err = chunkError(l.r.id, s.appendJournal(l, rec, bypass))
	}
	return int(n)
}

// writeParts is layer.writeData for a batch. done counts only after an error.
func (s *Store) writeParts(l *layer, first uint32, batch []storeapi.Part) (done int, direct bool, err error) {
	data := batchData.Get().(*[][]byte)
	for i := range batch {
		*data = append(*data, batch[i].Data)
	}
	if done, direct, err = l.writeDirect(*data, first); !direct {
		done, err = l.f.WritevAt(*data, l.offset(first))
	}
	clear(*data)
	*data = (*data)[:0]
	batchData.Put(data)
	return done, direct, err
}
