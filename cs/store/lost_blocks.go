package store

import (
	"encoding/binary"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// becomeLossy records in the header of a layer's file, durably, that it may have lost blocks. This
// must come before the first lost block, as the code for it would otherwise be damage. The caller
// holds the replica's mu, perhaps only shared, as doing it twice does no harm.
func (s *Store) becomeLossy(l *layer) error {
	if l.lossy.Load() {
		return nil
	}
	h := l.header()
	h.Lossy = true
	if err := writeHeader(l.f, h); err != nil {
		return err
	}
	if err := s.syncFile(l, l.f, func(err error) error { return s.failSync(l, l.table != nil, err) }); err != nil {
		return err
	}
	l.lossy.Store(true)
	return nil
}

// rejectLost replaces codes for lost blocks in a page of the table of a file without lost blocks,
// in memory and in the file. They are damage of the table (chunk.Header.DecodeCodes).
func (l *layer) rejectLost(table []byte, off int64) error {
	if l.lossy.Load() {
		return nil
	}
	for at := 0; at < len(table); at += chunk.CodeSize {
		if binary.LittleEndian.Uint32(table[at:]) != chunk.Lost {
			continue
		}
		code := chunk.EncodeCodes(table[at:], []uint32{chunk.LeastSum})
		if _, err := l.f.WriteAt(code, off+int64(at)); err != nil {
			return fmt.Errorf("%w: block table of layer %d: %w", storeapi.ErrIO, l.num, err)
		}
	}
	return nil
}

// giveUp marks a bad block as lost. It first waits for space in the journal.
func (v *verifying) giveUp(b badPart) error {
	room, err := v.s.reserve(journal.RoomForCode)
	if err != nil {
		return err
	}
	defer v.s.release(room)
	return v.s.settled(v.alone(b.l, func() error { return v.lose(b.l, b.block) }))
}

// lose marks a block as lost of which there is no good copy anywhere. If that fails, the block
// stays as bad as it was, and the replica goes on serving the others, which may be last copies. The
// caller holds r.mu exclusively.
func (v *verifying) lose(l *layer, block uint32) error {
	if v.r.version != v.how.Version {
		return errChanged
	}
	code := l.code(block)
	if !chunk.HasData(code) {
		return nil // discarded meanwhile
	}
	if _, err := l.f.ReadAt(v.block, l.offset(block)); err == nil && chunk.Verify(v.r.id, block, code, v.block) {
		_, err := l.f.WriteAt(v.block, l.offset(block)) // written meanwhile, or good in the page cache
		return v.written(l, err)
	}
	if err := v.s.becomeLossy(l); err != nil {
		return v.written(l, err)
	}
	if err := l.replaceCode(block, chunk.Lost); err != nil {
		return v.written(l, err)
	}
	v.s.markDirty(l)
	if err := v.s.syncFirstWrite(l); err != nil {
		return err
	}
	if err := l.f.Punch(l.offset(block), chunk.BlockSize); err == nil {
		v.s.space.give(chunk.BlockSize)
	}
	v.sum.Lost++
	v.s.logger.Error("block lost; no intact replica remains", "chunk", v.r.id.String(), "layer", l.num, "block", block)
	return v.s.logChange(l, journal.Record{First: block, Blocks: 1, Code: chunk.Lost}, false)
}
