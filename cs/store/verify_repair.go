package store

import (
	"bytes"
	"encoding/binary"
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
)

// Other returns a block of a layer from another replica in sync: its verified data or, if it has
// none, its encoded code. The result is nil if no replica knows the block, and empty but not nil if
// one that may know it has not answered.
type Other func(layer, block uint32) []byte

// emptyCode returns the code without data that an Other has answered, if a bad block may take it.
// Only a discard leaves data behind, so the other codes require that the block is blank here.
func emptyCode(answer []byte, blank bool) (code uint32, ok bool) {
	if len(answer) != chunk.CodeSize {
		return 0, false
	}
	code = binary.LittleEndian.Uint32(answer)
	return code, blank || code == chunk.Zeros
}

// Mending has the sources for the repair of bad blocks.
type Mending struct {
	Member Other
	// Former returns the blocks that match the code from replicas that are no longer members.
	// answered is false if a replica that was asked has not replied. Nil: there are no such replicas.
	Former func(layer, block, code uint32) (candidates [][]byte, answered bool)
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

func (v *verifying) repairPart(b badPart) error {
	if b.page {
		return v.repairPage(b)
	}
	err := error(errNotRepaired)
	if good := v.how.Member(b.l.num, b.block); len(good) > 0 {
		err = v.alone(b.l, func() error { return v.repairBlock(b.l, b.block, good) })
	}
	if errors.Is(err, errNotRepaired) {
		err = v.repairFromPack(b)
	}
	if !errors.Is(err, errNotRepaired) || errors.Is(err, storeapi.ErrPackAway) { // the pack may come back
		return err
	}
	return v.repairFromFormer(b)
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
		return v.repairBlock(b.l, b.block, packed)
	})
}

// repairPage rewrites a page of the table from memory.
func (v *verifying) repairPage(b badPart) error {
	return v.alone(b.l, func() error {
		return v.written(b.l, b.l.writePage(b.block))
	})
}

// repairBlock repairs a bad block by another member's copy. The caller holds r.mu exclusively.
func (v *verifying) repairBlock(l *layer, block uint32, good []byte) error {
	code, sum := l.code(block), chunk.BlockSum(v.r.id, block, good)
	if !chunk.HasData(code) {
		return nil // discarded meanwhile
	}
	_, err := l.f.ReadAt(v.block, l.offset(block))
	readable := err == nil
	blank := readable && isBlank(v.block)
	switch empty, isEmpty := emptyCode(good, blank); {
	case readable && chunk.Verify(v.r.id, block, code, v.block):
		// It is good in the page cache, or was written meanwhile, perhaps with the same checksum (R23).
		_, err := l.f.WriteAt(v.block, l.offset(block))
		return v.written(l, err)
	case isEmpty:
		return v.written(l, l.replaceCode(block, empty))
	case len(good) != chunk.BlockSize:
	case chunk.Verify(v.r.id, block, code, good):
		_, err := l.f.WriteAt(good, l.offset(block))
		return v.written(l, err)
	case readable && bytes.Equal(v.block, good):
		return v.written(l, l.replaceCode(block, sum))
	case blank || code == l.format().Erased(block):
		if _, err = l.f.WriteAt(good, l.offset(block)); err == nil {
			err = l.replaceCode(block, sum)
		}
		return v.written(l, err)
	}
	return errNotRepaired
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
