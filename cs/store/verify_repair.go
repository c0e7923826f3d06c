package store

import (
	"bytes"
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// Mending has the sources for the repair of bad blocks.
type Mending struct {
	Member Other   // asks the replicas whose blocks are current
	Former []Other // each asks one replica that is no longer a member
	// Lose has blocks marked as lost (chunk.Lost) of which no replica has a good copy. The caller must
	// know that no other replica can come back (R10lost), and that this one is the only one in sync,
	// at Version.
	Lose    bool
	Version uint64
}

// repair repairs bad blocks one by one, with the help of other replicas.
//
// This does not change the content of the replica, so versions and epochs do not matter. Either the
// block's data are replaced by data that match its code here. Or its code is replaced by that of
// another replica, if the data here equal its data. If nothing is left of the block, it takes both.
// So even if all replicas are bad, but in different places, all of them can be repaired.
func (v *verifying) repair() error {
	var left []badPart
	touched := map[*layer]bool{}
	for _, b := range v.bad {
		err := v.repairPart(b)
		switch {
		case err == nil:
			touched[b.l] = true
		case !errors.Is(err, errNotRepaired):
			return err
		default:
			left = append(left, b)
		}
	}
	for l := range touched {
		if err := v.s.syncLayer(l); err != nil {
			return err
		}
	}
	if v.sum.Lost > 0 {
		if err := v.s.syncJournal(); err != nil {
			return err
		}
	}
	repaired, err := v.confirm(left)
	v.sum.Mended += repaired
	if err == nil && v.sum.Mended == v.sum.Bad {
		err = v.s.clearDamage(v.r)
	}
	return err
}

var errNotRepaired = errors.New("no other replica has the block")

// repairPart asks the members, the pack and the former members for a bad block, in that order.
func (v *verifying) repairPart(b badPart) error {
	if b.page {
		return v.repairPage(b)
	}
	member := v.how.Member(b.l.num, b.block)
	err := v.alone(b.l, func() error { return v.repairBlock(b, member, nil, false) })
	if errors.Is(err, errNotRepaired) {
		err = v.repairFromPack(b)
	}
	if !errors.Is(err, errNotRepaired) || errors.Is(err, storeapi.ErrPackAway) { // the pack may come back
		return err
	}
	former := askAll(v.how.Former, b.l.num, b.block)
	if !v.how.Lose {
		return v.alone(b.l, func() error { return v.repairBlock(b, Answer{}, former, false) })
	}
	room, err := v.s.reserve(journal.RoomForCode)
	if err != nil {
		return err
	}
	defer v.s.release(room)
	return v.s.settled(v.alone(b.l, func() error { return v.repairBlock(b, Answer{}, former, true) }))
}

// repairFromPack repairs an erased entry over a copy of the pack's block in a legacy file, which an
// interrupted unpacking has left (orphanCheck.erase).
func (v *verifying) repairFromPack(b badPart) error {
	q := packRead{r: v.r, layers: pack.Span{Highest: v.r.file.goneLayers().owner(b.l.num)}, first: b.block}
	if err := v.alone(b.l, func() error {
		if h := b.l.format(); !v.r.pack.exists() || !h.Legacy || b.l.code(b.block) != h.Erased(b.block) {
			return errNotRepaired
		}
		q.from = v.r.pack
		return nil
	}); err != nil {
		return err
	}
	codes, packed := make([]uint32, 1), make([]byte, chunk.BlockSize)
	if err := v.s.readPack(q, codes, packed); err != nil || !chunk.HasData(codes[0]) {
		return errors.Join(errNotRepaired, err)
	}
	return v.alone(b.l, func() error {
		if _, err := b.l.f.ReadAt(v.block, b.l.offset(b.block)); err != nil || isBlank(packed) || !bytes.Equal(v.block, packed) {
			return errNotRepaired
		}
		return v.repairBlock(b, Answer{Kind: Copy, Data: packed}, nil, false)
	})
}

// repairPage rewrites a page of the table from memory.
func (v *verifying) repairPage(b badPart) error {
	return v.alone(b.l, func() error {
		return v.written(b.l, b.l.writePage(b.block))
	})
}

// repairBlock applies scrubRules to a bad block. lossCommitted allows it to be declared lost. The
// caller holds r.mu exclusively.
func (v *verifying) repairBlock(p badPart, member Answer, former []Answer, lossCommitted bool) error {
	l, code, data := p.l, p.l.code(p.block), v.block
	if !chunk.HasData(code) {
		return nil // discarded meanwhile
	}
	if _, err := l.f.ReadAt(data, l.offset(p.block)); err != nil {
		data = nil
	} else if chunk.Verify(v.r.id, p.block, code, data) {
		// It is good in the page cache, or was written meanwhile, perhaps with the same checksum (R23).
		_, err := l.f.WriteAt(data, l.offset(p.block))
		return v.written(l, err)
	}
	b := newBadBlock(l.format(), p.block, code, data, scrubbing)
	b.addMember(member)
	b.addOthers(former)
	if v.s.options.LeftOut.Has(rules.R10former) {
		b.note(b.answers[otherCopy], otherProven, b.facts&otherCopy != 0)
	}
	switch rule := decideBlock(b.facts); {
	case rule.do == replaceBlock:
		return v.written(l, replaceInUse(l, b, b.answers[rule.from]))
	case rule.do == declareLost && lossCommitted:
		return v.lose(l, b, former)
	}
	return errNotRepaired
}

// replaceInUse writes only the part of a block that is wrong: its data, its code or both.
func replaceInUse(l *layer, b *badBlock, with Answer) error {
	if with.Kind == Marker {
		return l.replaceCode(b.number, with.Code)
	}
	if !b.equals(with) {
		if _, err := l.f.WriteAt(with.Data, l.offset(b.number)); err != nil || b.matches(with) {
			return err
		}
	}
	return l.replaceCode(b.number, chunk.BlockSum(b.id, b.number, with.Data))
}

// written handles the result of a repair's write. If it failed, the bad block stays bad, and the
// replica goes on serving its other blocks, which may be last copies.
func (v *verifying) written(l *layer, err error) error {
	if err != nil {
		v.s.logger.Warn("cannot repair a corrupt block", "chunk", v.r.id.String(), "layer", l.num, "error", err)
		return errNotRepaired
	}
	v.s.markDirty(l)
	return nil
}

// confirm reads all repaired parts from the disk again, which are the bad ones without those in
// left, and returns how many match.
func (v *verifying) confirm(left []badPart) (repaired uint64, err error) {
	open := map[badPart]bool{}
	for _, b := range left {
		open[b] = true
	}
	for _, b := range v.bad {
		if open[b] {
			continue
		}
		good, err := v.confirmPart(b)
		if err != nil {
			return repaired, err
		}
		if good {
			repaired++
		}
	}
	return repaired, nil
}

func (v *verifying) confirmPart(b badPart) (good bool, err error) {
	raw, err := v.s.fs.OpenRaw(v.s.layerName(v.r.id, b.l.file))
	if err != nil {
		return false, nil
	}
	defer raw.Close()
	err = v.alone(b.l, func() error {
		if b.page {
			good = v.pageMatches(b.l, raw, b.block, min(tablePage, v.blocks-b.block))
		} else {
			good = v.matches(b.l, raw, b.block, nil)
		}
		return nil
	})
	return good, err
}

// pageMatches reports whether a page of the table on the disk has the codes that it should. The
// caller holds r.mu exclusively.
func (v *verifying) pageMatches(l *layer, raw disk.Raw, first, n uint32) bool {
	l.open().deferred.mu.Lock()
	defer l.open().deferred.mu.Unlock()
	_, err := raw.ReadAt(v.table, chunk.CodeOffset(first))
	same := err == nil
	for block := first; block < first+n && same; block++ {
		same = l.format().Stores(block, pageCodes(v.table).code(block), l.fileCode(block))
	}
	return same
}

// clearDamage durably removes the mark of a bad replica, after all of it was verified.
func (s *Store) clearDamage(r *replica) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if r.state != InSync || r.failed.Load() {
		return errChanged
	}
	rec := r.record()
	rec.damaged = false
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	r.reported.Store(false)
	return nil
}
