package store

import (
	"errors"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

const (
	// maxPartials bounds the partial blocks that all rebuilds together keep in memory, at 4.5 KiB
	// each.
	maxPartials = 16384
	// verifyStep is how many blocks of a base are verified while the replica's lock is held once.
	verifyStep = 64
	// writeBackStep is how many pulled bytes make the disk begin to write them. Otherwise it would be
	// idle until the replica is synced.
	writeBackStep = 4 << 20
)

// errTooManyPartials: clients have written parts of more blocks than rebuilds may keep. The rebuild
// begins again.
var errTooManyPartials = errors.New("too many partial writes are waiting for a rebuild")

// rebuild is the state of a syncing replica from Prepare on. It is only in memory: after a restart,
// the rebuild begins again.
//
// Clients write to the replica while it pulls. If a client has written a whole block, that block is
// final, and a pull skips it (R7fresh). A write to a part of a block cannot be merged yet, because
// the rest of the block may be old. So the rebuild keeps the part in memory, and merges it when the
// block was pulled (Pull), or is known to equal the source's (finish).
type rebuild struct {
	s *Store

	base        uint64      // see History.Base; guarded by the replica's mu
	cleanSource bool        // see History.CopiedClean; guarded by the replica's mu
	clientWrote atomic.Bool // a client has begun a write since Prepare

	mu             sync.Mutex
	complete       bool // every block equals the source's, with the writes since
	unverifiedBase bool // the base was unverified: blocks may not match their codes
	layers         map[uint32]*progress
	partials       map[place]*overlay
}

type place struct{ layer, block uint32 }

// progress has what a rebuild knows about the blocks of a layer.
type progress struct {
	blocks  uint32
	written bitmap // written completely by a client since Prepare
	pulled  bitmap
	sound   bitmap // in an unverified base: verified
	unseen  bitmap // found bad after the pull had compared codes: must be pulled again
}

type bitmap []uint64

func (b bitmap) has(i uint32) bool { return b[i/64]&(1<<(i%64)) != 0 }
func (b bitmap) add(i uint32)      { b[i/64] |= 1 << (i % 64) }
func (b bitmap) remove(i uint32)   { b[i/64] &^= 1 << (i % 64) }

// overlay has the bytes of a block that clients have written.
type overlay struct {
	data   [chunk.BlockSize]byte
	mask   [chunk.BlockSize / 64]uint64
	packed *packedBlock // the rest of the block, once it was read from the pack
	zero   bool         // clients have only written zeros: if the block has no data, it stays so, as in the other replicas
}

func (o *overlay) write(at uint32, data []byte) {
	copy(o.data[at:], data)
	for i := range uint32(len(data)) {
		o.mask[(at+i)/64] |= 1 << ((at + i) % 64)
	}
}

// applyTo copies the written bytes into a block.
func (o *overlay) applyTo(block []byte) {
	for i := range block {
		if o.mask[i/64]&(1<<(i%64)) != 0 {
			block[i] = o.data[i]
		}
	}
}

func newRebuild(s *Store, unverifiedBase bool) *rebuild {
	return &rebuild{s: s, unverifiedBase: unverifiedBase, layers: map[uint32]*progress{}, partials: map[place]*overlay{}}
}

// layer returns the progress of a layer. The caller holds b.mu.
func (b *rebuild) layer(num, blocks uint32) *progress {
	p := b.layers[num]
	if p == nil {
		words := (blocks + 63) / 64
		p = &progress{blocks: blocks, written: make(bitmap, words), pulled: make(bitmap, words),
			sound: make(bitmap, words), unseen: make(bitmap, words)}
		b.layers[num] = p
	}
	return p
}

// written records whole blocks that a client has written. The caller has held the replica's mu
// since before the write. Writes that failed for lack of space must not be recorded: the client may
// never repeat them, so the pull has to bring the source's blocks.
func (b *rebuild) written(l *layer, first, n uint32) {
	if b == nil || b.s.options.LeftOut.Has(rules.R7fresh) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.layer(l.num, l.r.blocks)
	for i := first; i < first+n; i++ {
		p.written.add(i)
		b.drop(place{l.num, i})
	}
}

func (b *rebuild) drop(at place) {
	if b.partials[at] != nil {
		delete(b.partials, at)
		b.s.partials.Add(-1)
	}
}

// keep keeps a partial write in memory. If the rest of the block is known to be good, it returns
// false instead, and the caller merges the write at once.
func (b *rebuild) keep(l *layer, block, at uint32, data []byte, zero bool) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.layer(l.num, l.r.blocks)
	if b.complete || p.written.has(block) || p.pulled.has(block) && l.code(block) != chunk.Absent {
		p.written.add(block)
		return false, nil
	}
	where := place{l.num, block}
	o := b.partials[where]
	if o == nil {
		if b.s.partials.Add(1) > maxPartials {
			b.s.partials.Add(-1)
			return false, errors.Join(storeapi.ErrStaleReplica, errTooManyPartials)
		}
		o = &overlay{zero: true}
		b.partials[where] = o
	}
	o.zero = o.zero && zero
	o.write(at, data)
	return true, nil
}

// end drops the partial writes.
func (b *rebuild) end() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.s.partials.Add(-int64(len(b.partials)))
	b.partials = map[place]*overlay{}
}

// Pull implements Engine.
func (s *Store) Pull(id chunk.ID, version uint64, layer, below uint32, off uint32, codes []uint32, data []byte) (int, error) {
	p, err := blocksOf(id, off, codes, data)
	if err != nil {
		return 0, chunkError(id, err)
	}
	a := storeapi.Access{Version: version, Layer: layer, Below: below, Peer: true}
	r, err := s.admit(id, a)
	if err != nil {
		return 0, err
	}
	room, err := s.reserve(roomForCodes(codes))
	if err != nil {
		return 0, chunkError(id, err)
	}
	defer s.release(room)
	l, err := s.enterPull(r, a, p)
	if err != nil {
		return 0, chunkError(id, err)
	}
	r.log.touch()
	n, err := s.pull(r, l, p.first(), codes, data)
	if err == nil && below > 0 {
		err = s.emptyBelow(r, r.part(layer-1, below-1), l, p.first(), codes)
	}
	r.mu.Unlock()
	l.writeBack(p)
	return n, chunkError(id, s.settled(err))
}

// writeBack makes the disk start writing the ranges that a pull has completed, while clients go on
// writing.
func (l *layer) writeBack(pulled span) {
	from, to := pulled.off/writeBackStep*writeBackStep, (pulled.off+pulled.length)/writeBackStep*writeBackStep
	if from == to {
		return
	}
	l.r.mu.RLock()
	defer l.r.mu.RUnlock()
	if l.f != nil {
		l.f.WriteBack(l.offset(from/chunk.BlockSize), int64(to-from))
	}
}

// enterPull is enter for a pull. It returns with r.mu held exclusively, and accepts any layer.
func (s *Store) enterPull(r *replica, a storeapi.Access, p span) (*layer, error) {
	for {
		r.mu.Lock()
		err := r.check(a, useWrite)
		switch {
		case err != nil:
		case r.state != Syncing:
			err = storeapi.ErrStaleReplica
		case a.Layer == 0 || !p.in(r.blocks):
			err = storeapi.ErrInvalid
		}
		if err != nil {
			r.mu.Unlock()
			return nil, err
		}
		l := r.layer(a.Layer)
		if l != nil && ready(r.part(a.Layer, a.Below)) && r.log.open.Load() {
			return l, nil
		}
		r.mu.Unlock()
		if err := s.open(r, 0); err != nil {
			return nil, err
		}
		if l == nil {
			err = s.addLayer(r, a, p, forUpkeep)
		} else {
			err = s.loadLayers(r, func() []*layer { return r.seen(a, true) })
		}
		if err != nil {
			return nil, err
		}
	}
}

// pull stores the blocks that no client has written completely, run by run.
func (s *Store) pull(r *replica, l *layer, first uint32, codes []uint32, data []byte) (int, error) {
	b := r.rebuild
	b.mu.Lock()
	defer b.mu.Unlock()
	prog := b.layer(l.num, r.blocks)
	total := 0
	for i := 0; i < len(codes); {
		n, bytes := pullRun(prog, b, l.num, first+uint32(i), codes[i:])
		block, part := first+uint32(i), codes[i:i+n]
		var written int
		var err error
		switch {
		case prog.written.has(block):
		case b.partials[place{l.num, block}] != nil && part[0] != chunk.Absent:
			written, err = s.pullOverlaid(l, prog, block, part[0], data[:bytes])
		default:
			written, err = s.putBlocks(l, block, part, data[:bytes])
		}
		total += written
		if err != nil {
			return total, err
		}
		for j := range uint32(n) {
			prog.pulled.add(block + j)
			prog.unseen.remove(block + j)
		}
		i, data = i+n, data[bytes:]
	}
	return total, nil
}

// emptyBelow handles blocks that are absent at the source in all of the merged layers. It makes
// them absent in the lower layers here, where they would show through.
func (s *Store) emptyBelow(r *replica, layers []*layer, top *layer, first uint32, codes []uint32) error {
	written := r.rebuild.writtenIn(top)
	for _, l := range layers {
		for i, c := range codes {
			if block := first + uint32(i); c == chunk.Absent && !written(block) {
				if err := s.storeEmpty(l, block, 1, chunk.Absent); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// writtenIn returns a function that tells whether a client has written a block of the layer
// completely.
func (b *rebuild) writtenIn(l *layer) func(block uint32) bool {
	return func(block uint32) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.layer(l.num, l.r.blocks).written.has(block)
	}
}

// pullRun returns how many of the first blocks can be pulled in the same way, and the length of
// their data.
func pullRun(p *progress, b *rebuild, layer, first uint32, codes []uint32) (n, bytes int) {
	for n < len(codes) {
		block := first + uint32(n)
		kept := b.partials[place{layer, block}] != nil
		if n > 0 && (kept || p.written.has(block) != p.written.has(first)) {
			break
		}
		if chunk.HasData(codes[n]) {
			bytes += chunk.BlockSize
		}
		n++
		if kept {
			break
		}
	}
	return n, bytes
}

// pullOverlaid stores a pulled block together with the part that clients have written.
func (s *Store) pullOverlaid(l *layer, prog *progress, block, code uint32, data []byte) (int, error) {
	b := l.r.rebuild
	o := b.partials[place{l.num, block}]
	if err := s.storeOverlaid(l, block, code, data, o); err != nil {
		return 0, err
	}
	prog.written.add(block)
	b.drop(place{l.num, block})
	return len(data), nil
}

func (s *Store) storeOverlaid(l *layer, block, code uint32, data []byte, o *overlay) error {
	switch {
	case code == chunk.Lost: // the source has refused these writes
		return s.storeEmpty(l, block, 1, chunk.Lost)
	case code == chunk.Zeros && o.zero:
		return s.storeEmpty(l, block, 1, chunk.Zeros)
	}
	w := scratches.Get().(*scratch)
	defer scratches.Put(w)
	clear(w.block[:])
	copy(w.block[:], data)
	o.applyTo(w.block[:])
	w.sum[0] = chunk.BlockSum(l.r.id, block, w.block[:])
	return s.store(l, block, w.block[:], w.sum[:])
}
