package store

import (
	"context"
	"errors"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

const (
	// fillStep is how many blocks are written while the replica's lock is held once.
	fillStep = 64
	// fillBatch is how many blocks share a sync.
	fillBatch = 4096
)

// Unpacking says how to copy the blocks of a replica's pack into the replica.
type Unpacking struct {
	Pack    pack.Identity
	Version uint64      // of the replica; unpacking ends when it changes (FillVersion)
	Layers  []uint32    // of the file, ascending
	Source  pack.Source // reads the pack
}

// filling fills one layer, in the same order as a merge: data, a sync, and then the codes. So every
// block is absent or matches its code after a crash, and the replica can stay clean.
type filling struct {
	Unpacking
	s    *Store
	r    *replica
	gone LayerSet // a merge must not move blocks meanwhile
	span pack.Span
	l    *layer

	written     []move // blocks whose data is in the file, but not their code
	strayWrites uint64 // of the layer, before the first of them
}

// Unpack copies the pack's blocks into a replica while it is in use, and then removes the pack from
// its record. After any error it may be called again.
func (p Packing) Unpack(ctx context.Context, u Unpacking) error {
	r, err := p.lock(u.Pack.Chunk, u.Version)
	if err != nil {
		return err
	}
	r.seal = nil
	top := r.pack.top
	r.ctl.Unlock()
	if len(u.Layers) == 0 || top > slices.Max(u.Layers) && !p.s.options.LeftOut.Has(rules.FillLayers) { // the order is older than the pack
		return chunkError(r.id, errChanged)
	}
	gone := r.file.goneLayers()
	var spans []pack.Span
	lowest := uint32(0)
	for _, layer := range gone.Standing(u.Layers) {
		spans, lowest = append(spans, pack.Span{Lowest: lowest, Highest: layer}), layer+1
	}
	if !p.s.options.LeftOut.Has(rules.FillOrder) { // a lower layer would hide the pack's newer blocks
		slices.Reverse(spans)
	}
	for _, span := range spans {
		f := filling{Unpacking: u, s: p.s, r: r, gone: gone, span: span}
		if err := f.run(ctx); err != nil {
			return chunkError(r.id, err)
		}
	}
	if err := p.readBack(ctx, r.id); err != nil {
		return err
	}
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if err := (&filling{Unpacking: u, s: p.s, r: r, gone: gone}).current(); err != nil {
		return chunkError(r.id, err)
	}
	return chunkError(r.id, p.setPack(r, packRef{}))
}

// readBack verifies a filled replica on the disk, because its pack is released next.
func (p Packing) readBack(ctx context.Context, id chunk.ID) error {
	if p.s.options.LeftOut.Has(rules.FillSync) { // verification can sync, too
		return nil
	}
	found, err := p.s.Verify(id, func(int) error { return ctx.Err() }, nil)
	if err == nil && found.Bad > 0 {
		return chunkError(id, pack.ErrMismatch)
	}
	return err
}

// current fails if the replica is no longer the one to be filled. The caller holds r.mu or r.ctl.
func (f *filling) current() error {
	r, left := f.r, f.s.options.LeftOut
	if err := r.verifiable(); err != nil {
		return err
	}
	if lower, _ := r.pair(); lower != nil && !left.Has(rules.FillMerged) || !slices.Equal(f.gone, r.file.goneLayers()) {
		return errMergePending
	}
	replaced := f.l != nil && f.l != r.layer(f.l.num)
	bumped := r.version != f.Version && !left.Has(rules.FillVersion)
	repacked := !r.pack.is(f.Pack) && !left.Has(rules.FillPack)
	if replaced || bumped || repacked || f.s.closed.Load() {
		return errChanged
	}
	return nil
}

func (f *filling) run(ctx context.Context) error {
	f.r.mu.RLock()
	kinds := make([]uint32, f.r.blocks)
	f.r.mu.RUnlock()
	if err := f.Source.Fill(ctx, f.span, 0, kinds, nil); err != nil || slices.Max(kinds) == chunk.Absent {
		return err
	}
	if err := f.addLayer(); err != nil {
		return err
	}
	for first := 0; first < len(kinds); first += fillBatch {
		if err := f.batch(ctx, uint32(first), kinds[first:min(first+fillBatch, len(kinds))]); err != nil {
			return err
		}
	}
	// An earlier process, or a client, may have written the blocks that were skipped.
	if err := f.exclusive(func() error { f.s.markDirty(f.l); return nil }); err != nil || f.s.options.LeftOut.Has(rules.FillSync) {
		return err
	}
	return f.s.syncPromised([]*layer{f.l})
}

func (f *filling) addLayer() error {
	a := storeapi.Access{Version: f.Version, Layer: f.span.Highest, Peer: true}
	if err := f.s.addLayer(f.r, a, span{}, forDiscard); err != nil {
		return err
	}
	f.r.mu.RLock()
	defer f.r.mu.RUnlock()
	if f.l = f.r.layer(a.Layer); f.l == nil {
		return errChanged
	}
	return nil
}

// batch fills a range. It repeats that if a client's discard or failed write may have hit the data.
func (f *filling) batch(ctx context.Context, first uint32, kinds []uint32) error {
	data := make([]byte, fillStep*chunk.BlockSize)
	for range mergeRounds {
		var err error
		f.written = f.written[:0]
		for i := 0; i < len(kinds) && err == nil; i += fillStep {
			err = f.step(ctx, first+uint32(i), kinds[i:min(i+fillStep, len(kinds))], data)
		}
		if err == nil && len(f.written) > 0 {
			if err = f.s.syncLayer(f.l); err == nil {
				err = f.exclusive(f.reveal)
			}
		}
		if err == nil {
			return nil
		}
		f.takeBack(first, uint32(len(kinds)))
		if !errors.Is(err, errBusy) {
			return err
		}
	}
	return errBusy
}

func (f *filling) wants(block uint32) bool {
	return f.l.code(block) == chunk.Absent || f.s.options.LeftOut.Has(rules.FillAbsent)
}

// step reads the blocks that the layer lacks from the pack, and writes their data.
func (f *filling) step(ctx context.Context, first uint32, kinds []uint32, data []byte) error {
	if slices.Max(kinds) == chunk.Absent {
		return nil
	}
	codes, asked := slices.Repeat([]uint32{chunk.Zeros}, len(kinds)), make([]bool, len(kinds))
	err := f.exclusive(func() error {
		for i, kind := range kinds {
			if asked[i] = kind != chunk.Absent && f.wants(first+uint32(i)); asked[i] {
				codes[i] = chunk.Absent
			}
		}
		return nil
	})
	if err != nil || !slices.Contains(asked, true) {
		return err
	}
	if err := f.Source.Fill(ctx, f.span, first, codes, data[:len(codes)*chunk.BlockSize]); err != nil {
		return err
	}
	return f.exclusive(func() error {
		for i := range codes {
			if !asked[i] || !f.wants(first+uint32(i)) {
				codes[i] = chunk.Absent
			}
		}
		return f.put(first, codes, data)
	})
}

// put writes the data of the blocks that are not absent in codes.
func (f *filling) put(first uint32, codes []uint32, data []byte) error {
	if len(f.written) == 0 {
		f.strayWrites = f.l.strayWrites.Load()
	}
	for len(codes) > 0 {
		n := runLength(codes)
		if chunk.HasData(codes[0]) {
			if err := f.putData(first, data[:n*chunk.BlockSize]); err != nil {
				return err
			}
		}
		for i := 0; i < n && codes[0] != chunk.Absent; i++ {
			f.written = append(f.written, move{first + uint32(i), codes[i]})
		}
		first, codes, data = first+uint32(n), codes[n:], data[n*chunk.BlockSize:]
	}
	return nil
}

func (f *filling) putData(first uint32, data []byte) error {
	if err := f.s.space.take(int64(len(data)), forData); err != nil {
		return err
	}
	_, err := f.l.f.WriteAt(data, f.l.offset(first))
	f.s.markDirty(f.l)
	if err != nil {
		f.s.space.give(int64(len(data)))
		return f.s.noRoom(f.l, err)
	}
	return nil
}

// reveal writes the codes of the blocks that no client has written meanwhile.
func (f *filling) reveal() error {
	if f.l.strayWrites.Load() != f.strayWrites {
		return errBusy
	}
	first := f.written[0].block
	n := f.written[len(f.written)-1].block - first + 1
	if err := f.s.takeTable(f.l, first, n); err != nil {
		return err
	}
	for _, m := range f.written {
		if f.wants(m.block) {
			f.l.setCode(m.block, m.code)
		} else if chunk.HasData(m.code) {
			f.s.space.give(chunk.BlockSize)
		}
	}
	f.written = f.written[:0]
	defer f.s.markDirty(f.l)
	return f.s.writeTable(f.l, first, n)
}

// takeBack frees the space of data that has got no code, if the layer is still there.
func (f *filling) takeBack(first, n uint32) {
	for _, m := range f.written {
		if chunk.HasData(m.code) {
			f.s.space.give(chunk.BlockSize)
		}
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	if f.r.verifiable() == nil && f.l == f.r.layer(f.l.num) && f.l.ready() {
		f.l.strayWrites.Add(1) // a merge may have begun, whose data has no codes either
		f.s.punchLeftovers(f.l, first, n)
	}
}

// exclusive calls do with the layer ready, while no request can use the replica.
func (f *filling) exclusive(do func() error) error {
	for {
		f.r.mu.Lock()
		err := f.current()
		done := err != nil || ready([]*layer{f.l})
		if done && err == nil {
			err = do()
		}
		f.r.mu.Unlock()
		if done {
			return err
		}
		err = f.s.loadLayers(f.r, func() []*layer {
			if f.current() != nil {
				return nil
			}
			return []*layer{f.l}
		})
		if err != nil {
			return err
		}
	}
}
