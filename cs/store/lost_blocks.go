package store

import (
	"pstorage/cs/chunk"
	"pstorage/cs/journal"
)

// lose marks a block as lost of which there is no good copy anywhere. If that fails, the block
// stays as bad as it was, and the replica goes on serving the others, which may be last copies. The
// caller holds r.mu exclusively.
func (v *verifying) lose(l *layer, b *badBlock, former []Answer) error {
	if v.r.version != v.how.Version {
		return errChanged
	}
	block := b.number
	for _, data := range b.unconfirmed(former) {
		if err := v.s.saveUnconfirmed(v.r.id, v.blocks, place{l.num, block}, data); err != nil {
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

// unconfirmed returns the versions of a block that may be current, although nothing proves it
// (R23). The administrator can tell from the guest's data. Without a checksum, any version may be.
func (b *badBlock) unconfirmed(former []Answer) (versions [][]byte) {
	for _, a := range former {
		if b.matches(a) || a.Kind == Copy && b.facts&erased != 0 {
			versions = append(versions, a.Data)
		}
	}
	if b.facts&(erased|blank|unreadable) == erased {
		versions = append(versions, b.data)
	}
	return versions
}
