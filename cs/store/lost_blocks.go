package store

import (
	"pstorage/cs/chunk"
	"pstorage/cs/journal"
)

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
	_, readErr := l.f.ReadAt(v.block, l.offset(block))
	if readErr == nil && chunk.Verify(v.r.id, block, code, v.block) {
		_, err := l.f.WriteAt(v.block, l.offset(block)) // written meanwhile, or good in the page cache
		return v.written(l, err)
	}
	if readErr == nil && code == l.format().Erased(block) && !isBlank(v.block) { // probably intact, but nothing proves it
		if err := v.s.saveUnconfirmed(v.r.id, v.blocks, place{l.num, block}, v.block); err != nil {
			return v.written(l, err)
		}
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
