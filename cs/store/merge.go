package store

import (
	"errors"
	"iter"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

const (
	// mergeStep is how many blocks are read or written while the replica's lock is held once.
	mergeStep = 32
	// mergeLast is the most blocks that are moved while no request can use the replica
	// (Store.mergeLast).
	mergeLast = 64
	// mergeEarly is how many rounds move even a few blocks while requests can use the replica, as each
	// takes three syncs (Store.mergeEarly).
	mergeEarly = 3
	// mergeRounds is how many times a merge moves blocks that have changed meanwhile, before it tries
	// the other direction, or gives up.
	mergeRounds = 8
)

// errBusy: clients write the upper layer faster than it can be merged.
var errBusy = errors.New("the layer is changing too quickly to be merged")

// errMerging: another call of Merge has not returned yet.
var errMerging = errors.New("the layer is already being merged")

// merging merges two layers of a replica, the lower of which is gone. It moves the blocks of one
// file into the other, which then becomes the upper layer. If the upper layer has few blocks, they
// are moved into the lower layer's file, otherwise the other way round.
type merging struct {
	s            *Store
	r            *replica
	lower, upper *layer
	down         bool // moves blocks into the lower layer's file
	pace         func(bytes int) error
	alone        bool // the locks are held already

	data        []byte      // of the blocks of one step
	copied      *writeWatch // blocks of the upper layer that this merge has read to move them down
	moved       []move      // blocks moved in this round
	strayWrites uint64      // strayWrites of the target when this round moved its first block
}

// move is a block whose data were written to the target file, but not its code.
type move struct{ block, code uint32 }

// Merge implements Engine.
func (s *Store) Merge(id chunk.ID, pace func(bytes int) error) error {
	r := s.lookup(id)
	if r == nil {
		return chunkError(id, storeapi.ErrNoChunk)
	}
	for {
		if s.closed.Load() {
			return storeapi.ErrClosed
		}
		if err := s.removeOldOf(r); err != nil {
			return chunkError(id, err)
		}
		r.mu.RLock()
		err := r.verifiable()
		lower, upper := r.pair()
		r.mu.RUnlock()
		switch {
		case err != nil:
			return chunkError(id, err)
		case lower == nil:
			return s.syncLayers(r.unsyncedGone())
		case upper == nil:
			err = s.discard(r, lower)
		default:
			err = (&merging{s: s, r: r, lower: lower, upper: upper, pace: pace}).merge()
		}
		if err != nil && !errors.Is(err, errChanged) {
			return chunkError(id, err)
		}
	}
}

// renumber gives an inherited file the number of its layer. The caller holds r.ctl.
func (s *Store) renumber(l *layer, num uint32) error {
	return (&merging{s: s, r: l.r, lower: l, down: true}).commitAlone(num)
}

// discard removes a discarded layer. All layers above it are discarded too.
func (s *Store) discard(r *replica, l *layer) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	f := &merging{s: s, r: r, lower: l}
	if err := f.current(); err != nil {
		return err
	}
	return f.commitAlone(noLayer)
}

// commitAlone syncs the lower layer and commits, without an upper layer. The caller holds r.ctl.
func (f *merging) commitAlone(num uint32) error {
	f.lower.sync.running.Lock()
	defer f.lower.sync.running.Unlock()
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	if err := f.s.syncLocked(f.lower); err != nil { // the journal's records of this layer will not count any more
		return err
	}
	return f.commit(num)
}

// current returns an error if the layers are not those to be merged any more. The caller holds
// r.mu or r.ctl.
func (f *merging) current() error {
	if err := f.r.verifiable(); err != nil {
		return err
	}
	if lower, upper := f.r.pair(); lower != f.lower || upper != f.upper || f.s.closed.Load() {
		return errChanged
	}
	return nil
}

func (f *merging) into() *layer {
	if f.down {
		return f.lower
	}
	return f.upper
}

func (f *merging) from() *layer {
	if f.down {
		return f.upper
	}
	return f.lower
}

// wants tells whether a block still has to be moved.
func (f *merging) wants(block uint32) bool {
	lower, upper := f.lower.code(block), f.upper.code(block)
	if f.down {
		return upper != chunk.Absent && f.outdated(block, lower)
	}
	return lower != chunk.Absent && upper == chunk.Absent
}

// outdated reports whether a copy of a block, with this code, may differ from the source layer.
// Equal checksums prove nothing (R23): the copy is current only if this merge has read the block,
// and no client has written it since. The lower layer takes no writes.
func (f *merging) outdated(block, code uint32) bool {
	if f.from().code(block) != code {
		return true
	}
	return f.down && chunk.HasData(code) && !f.copied.unchanged(block) && !f.s.options.LeftOut.Has(rules.R23merge)
}

// merge moves blocks while clients use the replica until few are left, and then the rest.
func (f *merging) merge() error {
	f.copied = newWriteWatch(f.r.blocks)
	if !f.upper.watch.CompareAndSwap(nil, f.copied) {
		return errMerging
	}
	defer f.upper.watch.Store(nil)
	if err := f.choose(); err != nil {
		return err
	}
	for range 2 {
		if err := f.begin(); err != nil {
			return err
		}
		for round := range mergeRounds {
			todo, err := f.todo()
			if err == nil && (len(todo) > f.s.mergeLast || len(todo) > 0 && round < f.s.mergeEarly) {
				err = f.round(todo)
			} else if err == nil {
				var done bool
				if done, err = f.finish(); done {
					return err
				}
			}
			if err != nil {
				return err
			}
		}
		if !f.down {
			break
		}
		f.down = false // the lower layer does not change, so this ends
	}
	return errBusy
}

// choose selects the direction in which fewer blocks have to be moved.
func (f *merging) choose() error {
	up, err := f.todo()
	if err != nil {
		return err
	}
	f.down = true
	down, err := f.todo()
	f.down = len(down) < len(up)
	return err
}

// begin syncs the target: an earlier process may have moved blocks without syncing them. The lower
// layer is only marked dirty, because round and finish sync it before they rely on it.
func (f *merging) begin() error {
	err := f.exclusive(func() error {
		f.s.markDirty(f.into())
		return nil
	})
	if err == nil && !f.down {
		err = f.sync(f.into())
	}
	return err
}

// todo returns the blocks that still have to be moved.
func (f *merging) todo() (blocks []uint32, err error) {
	err = f.shared(func() error {
		for block := range f.from().table.present(f.r.blocks) {
			if f.wants(block) {
				blocks = append(blocks, block)
			}
		}
		return nil
	})
	return blocks, err
}

// round moves blocks. Wherever it is interrupted, readers see the same data at any time, and every
// block of the files matches its code, durably. So a merge needs no entry in the activity log, and
// leaves nothing to clean up. Each step is durable before the next:
//
//  1. If the target has an older version of the block, the upper layer, which hides the block, is
//     synced. This happens only if the target is the lower layer.
//  2. The block is made absent.
//  3. Its data are written.
//  4. Its code is written.
func (f *merging) round(todo []uint32) error {
	f.moved = f.moved[:0]
	if f.down {
		if err := f.sync(f.upper); err != nil { // with all blocks of todo
			return err
		}
		if err := f.each(todo, f.hide); err != nil {
			return err
		}
		if err := f.sync(f.lower); err != nil {
			return err
		}
	}
	err := f.each(todo, f.move)
	if err == nil {
		err = f.sync(f.into())
	}
	if err == nil {
		err = f.reveal()
	}
	if errors.Is(err, storeapi.ErrNoSpace) {
		err = errors.Join(err, f.takeBack())
	}
	if err != nil {
		return err
	}
	return f.sync(f.into())
}

// each calls do with a few blocks at a time.
func (f *merging) each(todo []uint32, do func(blocks []uint32) error) error {
	for blocks := range mergeSteps(todo, func(block uint32) uint32 { return block }) {
		if err := do(blocks); err != nil {
			return err
		}
	}
	return nil
}

// mergeSteps divides ascending blocks into steps that each stay on one page of the table, so that
// the pages between scattered blocks are not written.
func mergeSteps[T any](all []T, block func(T) uint32) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for len(all) > 0 {
			n := 1
			for n < min(len(all), mergeStep) && block(all[n])/tablePage == block(all[0])/tablePage {
				n++
			}
			if !yield(all[:n]) {
				return
			}
			all = all[n:]
		}
	}
}

// hide makes blocks absent in the lower layer that the upper one hides.
func (f *merging) hide(blocks []uint32) error {
	return f.exclusive(func() error {
		had := 0
		for _, block := range blocks {
			if !f.wants(block) {
				continue
			}
			if chunk.HasData(f.lower.code(block)) {
				had++
			}
			f.lower.setCode(block, chunk.Absent)
		}
		f.s.space.give(int64(had) * chunk.BlockSize)
		return f.writeCodes(blocks)
	})
}

// move writes the data of blocks into the target, where they are absent.
func (f *merging) move(blocks []uint32) error {
	codes, err := f.read(blocks)
	if err != nil {
		return err
	}
	return f.exclusive(func() error {
		if len(f.moved) == 0 {
			f.strayWrites = f.into().strayWrites.Load()
		}
		for i, block := range blocks {
			code := codes[i]
			if f.into().code(block) != chunk.Absent || f.outdated(block, code) || code == chunk.Absent {
				continue // written meanwhile: the next round handles it
			}
			if err := f.put(block, code, f.data[i*chunk.BlockSize:(i+1)*chunk.BlockSize]); err != nil {
				return err
			}
			f.moved = append(f.moved, move{block, code})
		}
		return nil
	})
}

// takeBack frees the space of blocks that were moved before the disk was full, as clients need it.
func (f *merging) takeBack() error {
	into := f.into()
	return f.exclusive(func() error {
		for _, m := range f.moved {
			if !chunk.HasData(m.code) || into.code(m.block) != chunk.Absent {
				continue
			}
			if err := into.f.Punch(into.offset(m.block), chunk.BlockSize); err != nil {
				return f.s.fail(f.r, "punch", err)
			}
			f.s.space.give(chunk.BlockSize)
		}
		f.moved = f.moved[:0]
		f.s.markDirty(into)
		return f.s.syncHoles(into)
	})
}

// read reads blocks while clients may write them, which move detects.
func (f *merging) read(blocks []uint32) (codes []uint32, err error) {
	if !f.alone {
		if err := f.pace(len(blocks) * chunk.BlockSize); err != nil {
			return nil, err
		}
	}
	if size := len(blocks) * chunk.BlockSize; size > len(f.data) {
		f.data = make([]byte, size)
	}
	err = f.shared(func() error {
		for i, block := range blocks {
			if f.down && f.lower.code(block) == chunk.Absent {
				f.copied.add(block)
			}
			code := f.from().code(block)
			if codes = append(codes, code); !chunk.HasData(code) {
				continue
			}
			if _, err := f.from().f.ReadAt(f.data[i*chunk.BlockSize:(i+1)*chunk.BlockSize], f.from().offset(block)); err != nil {
				f.s.reportBad(f.r, err.Error(), false)
				return storeapi.ErrIO
			}
		}
		return nil
	})
	return codes, err
}

// put writes a block's data to the target, where no code refers to them yet.
func (f *merging) put(block, code uint32, data []byte) error {
	from, into := f.from(), f.into()
	if !chunk.HasData(code) {
		if f.down {
			if err := into.f.Punch(into.offset(block), chunk.BlockSize); err != nil {
				return f.s.fail(f.r, "punch", err)
			}
			f.s.markDirty(into)
		}
		return nil
	}
	if !chunk.Verify(f.r.id, block, code, data) {
		if _, err := from.f.ReadAt(data, from.offset(block)); err != nil || !chunk.Verify(f.r.id, block, code, data) {
			return f.s.corrupt(f.r, from.num, block)
		}
	}
	if err := f.s.space.take(chunk.BlockSize, forUpkeep); err != nil {
		return err
	}
	_, err := into.f.WriteAt(data, into.offset(block))
	f.s.markDirty(into)
	if err != nil {
		f.s.space.give(chunk.BlockSize)
		return f.s.noRoom(into, err)
	}
	return nil
}

// reveal writes the codes of the moved blocks, unless they have changed in either layer since.
func (f *merging) reveal() error {
	for moved := range mergeSteps(f.moved, func(m move) uint32 { return m.block }) {
		err := f.exclusive(func() error {
			whole := f.into().strayWrites.Load() == f.strayWrites
			blocks := make([]uint32, 0, mergeStep)
			for i, m := range moved {
				if !whole || f.into().code(m.block) != chunk.Absent || f.outdated(m.block, m.code) {
					if chunk.HasData(m.code) {
						f.s.space.give(chunk.BlockSize)
					}
					moved[i].code = chunk.Absent // takeBack has to skip it
					continue
				}
				f.into().setCode(m.block, m.code)
				blocks = append(blocks, m.block)
			}
			return f.writeCodes(blocks)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// writeCodes writes the codes of a step's blocks, and of those between them, from memory to the
// file.
func (f *merging) writeCodes(blocks []uint32) error {
	if len(blocks) == 0 {
		return nil
	}
	err := f.s.writeTable(f.into(), blocks[0], blocks[len(blocks)-1]-blocks[0]+1)
	f.s.markDirty(f.into())
	return err
}

func (f *merging) sync(l *layer) error {
	if f.alone {
		return f.s.syncLocked(l)
	}
	return f.s.syncMany([]*layer{l}, func() {})[0] // many merges run at once, and must not delay flushes
}

// shared calls do with both layers ready, while clients may read and write. exclusive does so while
// no request can use the replica.
func (f *merging) shared(do func() error) error {
	return f.with(f.r.mu.RLock, f.r.mu.RUnlock, do)
}

func (f *merging) exclusive(do func() error) error {
	return f.with(f.r.mu.Lock, f.r.mu.Unlock, do)
}

func (f *merging) with(lock, unlock func(), do func() error) error {
	if f.alone {
		return do()
	}
	for {
		lock()
		err := f.current()
		if is := ready([]*layer{f.lower, f.upper}); err != nil || is {
			if err == nil {
				err = do()
			}
			unlock()
			return err
		}
		unlock()
		if err := f.load(); err != nil {
			return err
		}
	}
}

func (f *merging) load() error {
	return f.s.loadLayers(f.r, func() []*layer {
		if f.current() != nil {
			return nil
		}
		return []*layer{f.lower, f.upper}
	})
}
