package store

import (
	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// Read implements Engine.
func (s *Store) Read(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error) {
	return s.read(id, a, span{off, length}, codes, dst, mode{data: true})
}

// ReadLayer implements Engine.
func (s *Store) ReadLayer(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error) {
	return s.read(id, a, span{off, length}, codes, dst, mode{alone: true, data: true})
}

// Table implements Engine. When a rebuild reads the codes of its own syncing replica (Peer, alone),
// Table first verifies the base blocks that are not known to match their codes. Those that do not
// match become absent.
func (s *Store) Table(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, alone bool) error {
	p := span{off, length}
	if a.Peer && alone && !a.CatchUp {
		if r := s.lookup(id); r != nil {
			if err := s.verifyBase(r, a, p); err != nil {
				return chunkError(id, err)
			}
		}
	}
	_, err := s.read(id, a, p, codes, nil, mode{alone: alone})
	return err
}

// mode is the kind of a read.
type mode struct {
	alone   bool // only the layer itself, not the chain
	data    bool
	compare bool        // the data is only compared, which is also allowed during a rebuild
	now     *disk.Reads // collects the reads from files, and the read must not wait; nil: it may wait
}

func (m mode) use() use {
	if m.data && !m.compare {
		return useRead
	}
	return useTable
}

func (s *Store) read(id chunk.ID, a storeapi.Access, p span, codes []uint32, dst []byte, m mode) ([]byte, error) {
	for {
		r, chain, err := s.beginRead(id, a, p, codes, m)
		if err != nil {
			return dst, err
		}
		got, err := s.readChain(r, chain, p, codes, dst, m)
		packed := r.packRead(a, chain, p, m)
		r.mu.RUnlock()
		if err == storeapi.ErrWouldBlock {
			continue
		}
		if err == nil && packed.from.exists() {
			got, err = packed.complete(s, codes[:p.count()], got, len(dst))
			if packed.outdated(codes[:p.count()], err) {
				continue
			}
		}
		if err != nil {
			return dst, chunkError(id, err)
		}
		return got, nil
	}
}

// beginRead admits a read. It returns with the replica's mu held shared, and the layers that the
// read sees.
func (s *Store) beginRead(id chunk.ID, a storeapi.Access, p span, codes []uint32, m mode) (*replica, []*layer, error) {
	r, err := s.admit(id, a)
	if err != nil {
		return nil, nil, err
	}
	if p.length == 0 || !p.whole() || len(codes) < p.count() {
		return nil, nil, chunkError(id, storeapi.ErrInvalid)
	}
	chain, err := s.enterRead(r, a, p, m)
	if err != nil && err != storeapi.ErrWouldBlock {
		err = chunkError(id, err)
	}
	return r, chain, err
}

// enterRead admits a read of a known replica. It returns with r.mu held shared and the layers
// that have its blocks ready.
func (s *Store) enterRead(r *replica, a storeapi.Access, p span, m mode) ([]*layer, error) {
	for {
		if m.now == nil {
			r.mu.RLock()
		} else if !r.mu.TryRLock() {
			return nil, storeapi.ErrWouldBlock
		}
		err := r.check(a, m.use())
		if err == nil && (a.Layer == 0 || !p.in(r.blocks)) {
			err = storeapi.ErrInvalid
		}
		if err != nil {
			r.mu.RUnlock()
			return nil, err
		}
		if err := r.file.merged(a, m.alone); err != nil {
			r.mu.RUnlock()
			return nil, err
		}
		chain := r.seen(a, m.alone)
		if readable(chain, p) && (m.now == nil || !r.needsPack(a, chain, p)) {
			return chain, nil
		}
		r.mu.RUnlock()
		switch {
		case m.now != nil:
			return nil, storeapi.ErrWouldBlock
		case s.closed.Load():
			return nil, storeapi.ErrClosed
		}
		if err := s.loading(r, func(load loader) error { return r.loadRead(a, p, m.alone, load) }); err != nil {
			return nil, err
		}
	}
}

// loadRead loads the layers that a read needs.
func (r *replica) loadRead(a storeapi.Access, p span, alone bool, load loader) error {
	if !p.in(r.blocks) { // the replica was replaced meanwhile
		return nil
	}
	return loadChain(r.seen(a, alone), p, load)
}

// loadChain loads layers from the top, until the place of each block is known.
func loadChain(chain []*layer, p span, load loader) error {
	for block, end := p.first(), p.first()+uint32(p.count()); block < end; {
		l, _, known := locate(chain, block)
		if known {
			block++
			continue
		}
		if err := load(l, p); err != nil {
			return err
		}
		if l != chain[0] && l.code(block) == chunk.Absent {
			l.summarizeFile()
		}
	}
	return nil
}

// readable reports whether the place of each block is known, and marks those layers as used.
func readable(chain []*layer, p span) bool {
	if len(chain) == 1 && readyFor(chain, p) {
		return true
	}
	for i := range uint32(p.count()) {
		l, _, known := locate(chain, p.first()+i)
		if !known {
			return false
		}
		if l != nil && !l.used.Load() {
			l.used.Store(true)
		}
	}
	return true
}

// seen returns the layers that a read sees: the chain or, for a single layer, its files here. A
// read may come so late that the snapshot which froze its layer was taken, deleted and merged
// meanwhile (R11gone). So the chain ends with the layer into which this one was merged. Frozen
// reads of such a layer were refused before.
func (r *replica) seen(a storeapi.Access, alone bool) []*layer {
	if alone {
		if r.file.left.Has(rules.R11belong) {
			a.Below = 0
		}
		return r.part(a.Layer, a.Below)
	}
	return r.chain(r.file.goneLayers().Next(a.Layer))
}

// ready tells whether all layers are ready, and marks them as used.
func ready(layers []*layer) bool { return len(layers) == 0 || readyFor(layers, layers[0].r.whole()) }

// readyFor is ready for a range.
func readyFor(layers []*layer, p span) bool {
	for _, l := range layers {
		if !l.readyFor(p) {
			return false
		}
		if !l.used.Load() {
			l.used.Store(true)
		}
	}
	return true
}

// readChain fills codes, and appends the data of the blocks that have a sum. Each run of blocks in
// one layer takes one call.
func (s *Store) readChain(r *replica, chain []*layer, p span, codes []uint32, dst []byte, m mode) ([]byte, error) {
	if m.data {
		dst = grow(dst, p.length)
	}
	var run *layer
	first, n, start := p.first(), uint32(p.count()), uint32(0)
	for i := range n {
		l, c, known := locate(chain, first+i)
		if !known { // a concurrent write has found no space, and withdrawn its code
			return dst, storeapi.ErrWouldBlock
		}
		codes[i] = c
		if !chunk.HasData(c) || !m.data {
			l = nil
		}
		if l == run {
			continue
		}
		var err error
		if dst, err = s.readRun(r, run, first+start, i-start, dst, m); err != nil {
			return dst, err
		}
		run, start = l, i
	}
	return s.readRun(r, run, first+start, n-start, dst, m)
}

// readRun appends the data of consecutive blocks of a layer; nil: nothing.
func (s *Store) readRun(r *replica, l *layer, first, n uint32, dst []byte, m mode) ([]byte, error) {
	if l == nil {
		return dst, nil
	}
	end := len(dst) + int(n)*chunk.BlockSize
	p, off := dst[len(dst):end], l.offset(first)
	if m.now != nil {
		m.now.Add(l.f, p, off)
	} else if _, err := l.f.ReadAt(p, off); err != nil {
		return dst, s.unreadable(r, err)
	}
	return dst[:end], nil
}

// unreadable reports the replica after a failed read.
func (s *Store) unreadable(r *replica, err error) error {
	s.reportBad(r, err.Error(), isFileDamage(err))
	return storeapi.ErrIO
}
