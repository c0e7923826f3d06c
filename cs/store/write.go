package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// Write implements Engine.
func (s *Store) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	for {
		err := s.tryWrite(id, a, off, data, sums, sync)
		if again, err := s.Packing().copyUp(a, err); !again {
			return err
		}
	}
}

func (s *Store) tryWrite(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	if uint64(len(data)) > chunk.MaxBlocks*chunk.BlockSize {
		return chunkError(id, storeapi.ErrInvalid)
	}
	p := span{off, uint32(len(data))}
	if p.length == 0 || p.count() != len(sums) {
		return chunkError(id, storeapi.ErrInvalid)
	}
	if !a.Summed && !verify(id, p, data, sums) {
		return chunkError(id, storeapi.ErrBadSum)
	}
	s.pace(r.file)
	if sync {
		r.file.habit.flush()
	}
	room, err := s.reserve(journal.RoomFor(p.count()))
	if err != nil {
		return chunkError(id, err)
	}
	defer s.release(room)
	l, err := s.enter(r, a, p, forDiscard)
	if err != nil {
		return chunkError(id, err)
	}
	why := forData
	if a.Discard {
		why = forDiscard
	}
	err = s.write(why, r, l, p, data, sums)
	journaled := s.journaled(r)
	r.mu.RUnlock()
	if err = s.settled(err); err == nil && sync {
		err = s.syncWrite(l, journaled)
	}
	return chunkError(id, err)
}

// verify compares the data of a request with its checksums, block by block. It replaces the CRCs of
// an older client: one could equal the code of a member that has missed the write, without
// mayShow noticing it.
func verify(id chunk.ID, p span, data []byte, sums []uint32) bool {
	block, at := p.first(), p.off%chunk.BlockSize
	for i, code := range sums {
		n := min(len(data), int(chunk.BlockSize-at))
		if sum, ok := chunk.ToSum(id, block, code, data[:n]); !ok {
			return false
		} else if sum != code {
			sums[i] = sum
		}
		block, at, data = block+1, 0, data[n:]
	}
	return true
}

// write stores an admitted write: a part of a block at the beginning, whole blocks, and a part at
// the end.
func (s *Store) write(why purpose, r *replica, l *layer, p span, data []byte, sums []uint32) error {
	if at := p.off % chunk.BlockSize; at != 0 || p.length < chunk.BlockSize {
		n := min(p.length, chunk.BlockSize-at)
		if err := s.writePart(why, r, l, p.first(), at, data[:n]); err != nil {
			return err
		}
		p, data, sums = span{p.off + n, p.length - n}, data[n:], sums[1:]
	}
	if whole := p.length / chunk.BlockSize * chunk.BlockSize; whole > 0 {
		if err := s.writeWhole(why, r, l, p.first(), data[:whole], sums); err != nil {
			return err
		}
		p, data = span{p.off + whole, p.length - whole}, data[whole:]
	}
	if p.length > 0 {
		return s.writePart(why, r, l, p.first(), 0, data)
	}
	return nil
}

func (s *Store) writeWhole(why purpose, r *replica, l *layer, first uint32, data []byte, sums []uint32) error {
	err := s.storeFor(why, l, first, data, sums)
	if err == nil {
		r.rebuild.written(l, first, uint32(len(data)/chunk.BlockSize))
	}
	return err
}

// writePart writes a part of a block.
func (s *Store) writePart(why purpose, r *replica, l *layer, block, at uint32, data []byte) error {
	s.unaligned.count(r, l, block)
	if r.rebuild != nil {
		if kept, err := r.rebuild.keep(l, block, at, data, false); kept || err != nil {
			return err
		}
	}
	return s.merge(why, r, l, block, at, data)
}

func (s *Store) merge(why purpose, r *replica, l *layer, block, at uint32, data []byte) error {
	w := scratches.Get().(*scratch)
	defer scratches.Put(w)
	if err := s.readBlock(r, r.chain(l.num), block, w.block[:]); err != nil {
		return err
	}
	copy(w.block[at:], data)
	w.sum[0] = chunk.BlockSum(r.id, block, w.block[:])
	return s.storeFor(why, l, block, w.block[:], w.sum[:])
}

// zeros overwrites the parts of blocks at the ends of a zeroed range.
var zeros [chunk.BlockSize]byte

// Zero implements Engine. Zeroed blocks get the code Zeros, never Absent, since absent blocks of a
// clone show the data of its parent.
func (s *Store) Zero(id chunk.ID, a storeapi.Access, off, length uint32, sync bool) error {
	for a.Discard = true; ; {
		err := s.tryZero(id, a, off, length, sync)
		if again, err := s.Packing().copyUp(a, err); !again {
			return err
		}
	}
}

func (s *Store) tryZero(id chunk.ID, a storeapi.Access, off, length uint32, sync bool) error {
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	p := span{off, length}
	if length == 0 {
		return chunkError(id, storeapi.ErrInvalid)
	}
	room, err := s.reserve(roomForZero)
	if err != nil {
		return chunkError(id, err)
	}
	defer s.release(room)
	l, err := s.enter(r, a, p, forDiscard)
	if err != nil {
		return chunkError(id, err)
	}
	err = s.zero(r, l, p)
	journaled := s.journaled(r)
	r.mu.RUnlock()
	if err = s.settled(err); err == nil && sync {
		err = s.syncWrite(l, journaled)
	}
	return chunkError(id, err)
}

// roomForZero is the space in the journal for a block at each end, and codes without data for all
// blocks between. There may be one record for each page of the table.
var roomForZero = journal.RoomFor(2) + chunk.MaxBlocks/tablePage*journal.RoomForCode

func (s *Store) zero(r *replica, l *layer, p span) error {
	if at := p.off % chunk.BlockSize; at != 0 || p.length < chunk.BlockSize {
		n := min(p.length, chunk.BlockSize-at)
		if err := s.zeroPart(r, l, p.first(), at, n); err != nil {
			return err
		}
		p = span{p.off + n, p.length - n}
	}
	if n := p.length / chunk.BlockSize; n > 0 {
		if err := s.zeroWhole(l, p.first(), n); err != nil {
			return err
		}
		r.rebuild.written(l, p.first(), n)
		p = span{p.off + n*chunk.BlockSize, p.length - n*chunk.BlockSize}
	}
	if p.length > 0 {
		return s.zeroPart(r, l, p.first(), 0, p.length)
	}
	return nil
}

// zeroWhole zeroes whole blocks. If the disk has no space for all of their codes, it zeroes those
// of each page of the table separately. Some free the space that others need, if not now, then when
// the client tries again.
func (s *Store) zeroWhole(l *layer, first, n uint32) error {
	err := s.storeZeros(l, first, n)
	if !errors.Is(err, storeapi.ErrNoSpace) {
		return err
	}
	err = nil
	for end := first + n; first < end; {
		next := min(end, (first/tablePage+1)*tablePage)
		if e := s.storeZeros(l, first, next-first); e != nil {
			err = e
		}
		first = next
	}
	return err
}

// storeZeros gives n blocks the code Zeros, if there is space for the table pages that this adds.
func (s *Store) storeZeros(l *layer, first, n uint32) error {
	if pages := l.table.blankPages(span{first * chunk.BlockSize, n * chunk.BlockSize}); pages > 0 {
		if err := s.space.claim(pages*tablePage*chunk.CodeSize, forDiscard); err != nil {
			return err
		}
	}
	return s.storeEmpty(l, first, n, chunk.Zeros)
}

// zeroPart zeroes a part of a block. A block without data takes no space for that.
func (s *Store) zeroPart(r *replica, l *layer, block, at, n uint32) error {
	if r.rebuild != nil {
		if kept, err := r.rebuild.keep(l, block, at, zeros[:n], true); kept || err != nil {
			return err
		}
	}
	if _, code := find(r.chain(l.num), block); chunk.ReadsZero(code) && !r.inPack(code) {
		return s.storeZeros(l, block, 1)
	}
	return s.merge(forDiscard, r, l, block, at, zeros[:n])
}

// replaceCRCs does for codes and their packed data what verify does for a write. It leaves the
// errors to blocksOf.
func replaceCRCs(id chunk.ID, off uint32, codes []uint32, data []byte) {
	for i, code := range codes {
		if !chunk.HasData(code) || len(data) < chunk.BlockSize {
			continue
		}
		if sum, ok := chunk.ToSum(id, off/chunk.BlockSize+uint32(i), code, data[:chunk.BlockSize]); ok && sum != code {
			codes[i] = sum
		}
		data = data[chunk.BlockSize:]
	}
}

// blocksOf verifies codes and their packed data, and returns the range of the blocks.
func blocksOf(id chunk.ID, off uint32, codes []uint32, data []byte) (span, error) {
	if off%chunk.BlockSize != 0 || len(codes) == 0 || len(codes) > chunk.MaxBlocks {
		return span{}, storeapi.ErrInvalid
	}
	p := span{off, uint32(len(codes)) * chunk.BlockSize}
	for i, c := range codes {
		if !chunk.HasData(c) {
			continue
		}
		if len(data) < chunk.BlockSize {
			return span{}, storeapi.ErrInvalid
		}
		if !chunk.Verify(id, p.first()+uint32(i), c, data[:chunk.BlockSize]) {
			return span{}, storeapi.ErrBadSum
		}
		data = data[chunk.BlockSize:]
	}
	if len(data) != 0 {
		return span{}, storeapi.ErrInvalid
	}
	return p, nil
}

// putBlocks stores blocks with their codes, run by run, and returns how many bytes of data it has
// written.
func (s *Store) putBlocks(l *layer, first uint32, codes []uint32, data []byte) (written int, err error) {
	for run := range (intent{first: first, codes: codes, data: data}).runs {
		if len(run.data) > 0 {
			err = s.store(l, run.first, run.data, run.codes)
		} else {
			err = s.storeEmpty(l, run.first, uint32(len(run.codes)), run.codes[0])
		}
		if err != nil {
			return written, err
		}
		written += len(run.data)
	}
	return written, nil
}

// runLength returns the length of the first run of codes: all with data, or all the same without
// data.
func runLength(codes []uint32) int {
	n := 1
	for n < len(codes) && (codes[n] == codes[0] || chunk.HasData(codes[n]) && chunk.HasData(codes[0])) {
		n++
	}
	return n
}
