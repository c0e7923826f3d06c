package store

import (
	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// verifyBase prepares a range of a layer for a pull, if the replica's old files come from an
// unverified one. A pull compares only codes, so a block with old data but the source's code would
// pass for a good one. To prevent that, verifyBase first verifies all blocks that were neither
// written nor pulled.
func (s *Store) verifyBase(r *replica, a storeapi.Access, p span) error {
	r.mu.RLock()
	layers := r.part(a.Layer, a.Below)
	r.mu.RUnlock()
	for _, l := range layers {
		alone := storeapi.Access{Version: a.Version, Layer: l.num, Peer: true}
		if err := s.verifyBaseOf(r, alone, p); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) verifyBaseOf(r *replica, a storeapi.Access, p span) error {
	for first, end := p.first(), p.first()+uint32(p.count()); first < end; {
		n := min(verifyStep, end-first)
		l, err := s.enterBase(r, a, p)
		if l == nil || err != nil {
			return err
		}
		err = s.verifyBlocks(l, first, n, true)
		r.mu.Unlock()
		if err != nil {
			return err
		}
		first += n
	}
	return nil
}

// enterBase returns with r.mu held exclusively and the layer ready. If there is nothing to verify,
// it returns nil, without the lock.
func (s *Store) enterBase(r *replica, a storeapi.Access, p span) (*layer, error) {
	for {
		r.mu.Lock()
		l := r.layer(a.Layer)
		err := r.check(a, useTable)
		if err == nil && !p.in(r.blocks) {
			err = storeapi.ErrInvalid
		}
		if err != nil || l == nil || r.rebuild == nil || !r.rebuild.hasUnverifiedBase() {
			r.mu.Unlock()
			return nil, err
		}
		if l.ready() && r.log.open.Load() {
			return l, nil
		}
		r.mu.Unlock()
		if err := s.open(r, 0); err != nil {
			return nil, err
		}
		if err := s.loadLayers(r, func() []*layer { return r.seen(a, true) }); err != nil {
			return nil, err
		}
	}
}

func (b *rebuild) hasUnverifiedBase() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unverifiedBase
}

// verifyBlocks makes blocks absent that do not match their codes, and punches data without codes
// (layer.punchAbsent). seen says that the pull has yet to compare the codes. If it has compared
// them before, the bad blocks must be pulled again. The caller holds r.mu exclusively.
func (s *Store) verifyBlocks(l *layer, first, n uint32, seen bool) error {
	b := l.r.rebuild
	b.mu.Lock()
	defer b.mu.Unlock()
	prog := b.layer(l.num, l.r.blocks)
	w := scratches.Get().(*scratch)
	defer scratches.Put(w)
	for block := first; block < first+n; block++ {
		if seen {
			prog.unseen.remove(block)
		}
		code := l.code(block)
		if !chunk.HasData(code) || prog.written.has(block) || prog.pulled.has(block) || prog.sound.has(block) {
			continue
		}
		_, err := l.f.ReadAt(w.block[:], l.offset(block))
		if err == nil && chunk.Verify(l.r.id, block, code, w.block[:]) {
			prog.sound.add(block)
			continue
		}
		if err := s.storeEmpty(l, block, 1, chunk.Absent); err != nil {
			return err
		}
		if !seen {
			prog.unseen.add(block)
		}
	}
	_, err := l.punchAbsent(first, n, l.code)
	return err
}

// finish completes a pull: it verifies the rest of an unverified base, and merges the partial
// writes that were kept. The caller holds only r.ctl.
func (s *Store) finish(r *replica) error {
	if r.rebuild.hasUnverifiedBase() {
		for _, l := range r.layers { // the layers change only under r.ctl
			if err := s.finishBase(r, l); err != nil {
				return err
			}
		}
	}
	for {
		if err := s.loadLayers(r, func() []*layer { return r.layers }); err != nil {
			return err
		}
		if err := s.open(r, 0); err != nil {
			return err
		}
		r.mu.Lock()
		if ready(r.layers) && r.log.open.Load() {
			break
		}
		r.mu.Unlock()
	}
	defer r.mu.Unlock()
	if r.rebuild.hasUnverifiedBase() { // blocks that equalled the source's from the start may have been written by an earlier process, and never synced
		for _, l := range r.layers {
			s.markDirty(l)
			if _, err := l.guardAll(); err != nil {
				return s.noRoom(l, err)
			}
		}
	}
	return s.applyPartials(r)
}

// finishBase verifies the blocks that no pull has looked at. Bad ones must still be pulled, except
// in a discarded layer, which no pull reads; there they may be absent.
func (s *Store) finishBase(r *replica, l *layer) error {
	discarded := r.file.goneLayers().Ends(l.num)
	a := storeapi.Access{Version: r.version, Layer: l.num, Peer: true}
	p := span{0, r.blocks * chunk.BlockSize}
	for first := uint32(0); first < r.blocks; first += verifyStep {
		l, err := s.enterBase(r, a, p)
		if l == nil || err != nil {
			return err
		}
		err = s.verifyBlocks(l, first, min(verifyStep, r.blocks-first), discarded)
		r.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// applyPartials merges the partial writes that were kept into their blocks, lowest layer first. The
// caller holds r.mu exclusively.
func (s *Store) applyPartials(r *replica) error {
	b := r.rebuild
	b.mu.Lock()
	defer b.mu.Unlock()
	r.log.touch()
	for _, l := range r.layers {
		prog := b.layer(l.num, r.blocks)
		for block := range r.blocks {
			if prog.unseen.has(block) && !prog.written.has(block) {
				return storeapi.ErrCorrupt{Block: block}
			}
			if o := b.partials[place{l.num, block}]; o != nil {
				if err := s.applyPartial(r, l, block, o); err != nil {
					return err
				}
				prog.written.add(block)
				b.drop(place{l.num, block})
			}
		}
	}
	b.complete = true
	return nil
}

func (s *Store) applyPartial(r *replica, l *layer, block uint32, o *overlay) error {
	switch _, code := find(r.chain(l.num), block); {
	case r.inPack(code) && (o.packed == nil || o.packed.content == nil):
		o.packed = r.packedBlock(r.chain(l.num), block)
		return o.packed
	case r.inPack(code) && o.packed.code == chunk.Lost:
		return nil
	case r.inPack(code):
		return s.storeOverlaid(l, block, max(o.packed.code, chunk.Zeros), o.packed.content, o)
	case code == chunk.Lost: // the source has refused this write
		return nil
	case chunk.ReadsZero(code) && o.zero:
		return s.storeEmpty(l, block, 1, chunk.Zeros)
	}
	w := scratches.Get().(*scratch)
	defer scratches.Put(w)
	if err := s.readBlock(r, r.chain(l.num), block, w.block[:]); err != nil {
		return err
	}
	o.applyTo(w.block[:])
	w.sum[0] = chunk.BlockSum(r.id, block, w.block[:])
	return s.store(l, block, w.block[:], w.sum[:])
}
