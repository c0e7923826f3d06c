package store

import (
	"slices"
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// span is a range of bytes of a chunk, checked to be within any chunk.
type span struct{ off, length uint32 }

func (p span) end() uint64   { return uint64(p.off) + uint64(p.length) }
func (p span) first() uint32 { return p.off / chunk.BlockSize }

// count returns the number of blocks touched.
func (p span) count() int {
	if p.length == 0 {
		return 0
	}
	return int((p.end()-1)/chunk.BlockSize) - int(p.first()) + 1
}

func (p span) whole() bool { return (p.off|p.length)%chunk.BlockSize == 0 }

func (p span) in(blocks uint32) bool { return p.end() <= uint64(blocks)*chunk.BlockSize }

// scratch is the memory for a partial write.
type scratch struct {
	block [chunk.BlockSize]byte
	sum   [1]uint32
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// enter admits a write. It returns with r.mu held shared, the replica in the activity log, and the
// layer ready. If it has to wait for any of that, it does so without the lock, and then checks
// everything again. why is the purpose of a new layer, if it needs one.
func (s *Store) enter(r *replica, a storeapi.Access, p span, why purpose) (*layer, error) {
	for {
		r.mu.RLock()
		if err := r.admitWrite(a, p); err != nil {
			r.mu.RUnlock()
			return nil, err
		}
		l := r.taking(a.Layer)
		if r.log.open.Load() && l != nil && l.readyFor(r.needs(p)) && s.chainReady(r, a.Layer, p) {
			if !l.used.Load() {
				l.used.Store(true)
			}
			r.noteWrite(p)
			return l, nil
		}
		r.mu.RUnlock()
		if err := s.makeReady(r, a, p, why); err != nil {
			return nil, err
		}
	}
}

// admitWrite checks the access and the bounds of a write.
func (r *replica) admitWrite(a storeapi.Access, p span) error {
	if err := r.check(a, useWrite); err != nil {
		return err
	}
	if r.file.goneLayers().Has(a.Layer) {
		return storeapi.ErrNoLayer
	}
	if a.Layer == 0 || r.frozen(a.Layer) || !p.in(r.blocks) {
		return storeapi.ErrInvalid
	}
	if a.Clone && !r.file.clone.Load() {
		r.file.clone.Store(true)
	}
	return nil
}

// needs returns the range whose codes a request needs. A rebuild works on whole tables.
func (r *replica) needs(p span) span {
	if r.rebuild != nil {
		return r.whole()
	}
	return p
}

// chainReady tells whether the layers that a partial write may have to read are ready.
func (s *Store) chainReady(r *replica, layer uint32, p span) bool {
	switch {
	case p.whole():
		return true
	case r.rebuild != nil:
		return ready(r.chain(layer))
	}
	return readable(r.chain(layer-1), p) // even if the layer has the block: a full disk can undo that
}

// makeReady provides something that enter found missing. A new layer comes first, because its
// entry also adds the replica to the activity log.
func (s *Store) makeReady(r *replica, a storeapi.Access, p span, why purpose) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if r.lacks(a.Layer) {
		return s.addLayer(r, a, p, why)
	}
	if err := s.open(r, 0); err != nil {
		return err
	}
	return s.loading(r, func(load loader) error { return r.loadWrite(a.Layer, p, load) })
}

// lacks tells whether the layer of a write must be created. First, the layers above it may have to
// be loaded, to find out whether they were only created ahead of a snapshot.
func (r *replica) lacks(num uint32) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.layer(num) == nil && !slices.ContainsFunc(r.above(num), func(l *layer) bool { return !l.table.complete() })
}

// loadWrite loads the layer of a write, and those above it, which may have been created ahead of a
// snapshot. A write of a part of a block also needs the layer below that has the rest.
func (r *replica) loadWrite(num uint32, p span, load loader) error {
	if !p.in(r.blocks) { // the replica was replaced meanwhile
		return nil
	}
	lower := r.chain(num - 1)
	if r.rebuild != nil && !p.whole() {
		lower = nil // all layers are loaded
	}
	for _, l := range r.layers[len(lower):] {
		part := r.needs(p)
		if l.num > num {
			part = r.whole() // only that shows whether it is blank
		}
		if err := load(l, part); err != nil {
			return err
		}
	}
	if p.whole() {
		return nil
	}
	return loadChain(lower, p, load)
}

// loadLayers loads the layers returned by which, a function that it calls with r.mu held
// exclusively.
func (s *Store) loadLayers(r *replica, which func() []*layer) error {
	return s.loading(r, func(load loader) error {
		for _, l := range which() {
			if err := load(l, r.whole()); err != nil {
				return err
			}
		}
		return nil
	})
}

// loader makes a layer ready for a range.
type loader func(*layer, span) error

// loading calls do with r.mu held exclusively, and then adds the layers that it has loaded to the
// cache.
func (s *Store) loading(r *replica, do func(loader) error) error {
	r.mu.Lock()
	if s.closed.Load() {
		r.mu.Unlock()
		return storeapi.ErrClosed
	}
	var came []*layer
	err := do(func(l *layer, p span) error {
		err := s.load(l, p)
		if l.f != nil {
			came = append(came, l)
		}
		return err
	})
	r.mu.Unlock()
	for _, l := range came {
		s.loaded(l)
	}
	if err != nil {
		s.reportUnreadable(r, err)
	}
	return err
}

// find returns the layer of the chain that has a block, and the block's code. It returns nil if no
// layer has it. The layers that may have the block must be ready.
func find(chain []*layer, block uint32) (*layer, uint32) {
	l, code, known := locate(chain, block)
	if !known {
		panic("store: a block table is not in memory")
	}
	return l, code
}

// locate is find for any chain. If the result is not known, it returns the layer to load next.
func locate(chain []*layer, block uint32) (_ *layer, code uint32, known bool) {
	for i := len(chain) - 1; i >= 0; i-- {
		if l := chain[i]; l.table.has(block) {
			if code := l.code(block); code != chunk.Absent {
				return l, code, true
			}
		} else if !l.summary.lacks(block) {
			return l, chunk.Absent, false
		}
	}
	return nil, chunk.Absent, true
}

// readBlock reads a block as seen through the chain into p, and verifies it.
func (s *Store) readBlock(r *replica, chain []*layer, block uint32, p []byte) error {
	l, code := find(chain, block)
	switch {
	case r.inPack(code):
		return r.packedBlock(chain, block)
	case code == chunk.Lost:
		return storeapi.ErrLost{Block: block}
	case !chunk.HasData(code):
		clear(p)
		return nil
	}
	if _, err := l.f.ReadAt(p, l.offset(block)); err != nil {
		s.reportBad(r, err.Error(), false)
		return storeapi.ErrIO
	}
	if !chunk.Verify(r.id, block, code, p) {
		return s.corrupt(r, l.num, block)
	}
	return nil
}

// grow makes room for n more bytes.
func grow(dst []byte, n uint32) []byte {
	if cap(dst)-len(dst) < int(n) {
		dst = slices.Grow(dst, int(n))
	}
	return dst
}
