package store

import (
	"cmp"
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// MaxAtomic is the most blocks of one atomic write.
const MaxAtomic = 256

// atomicWrites bounds the intents that are in the database at once, since the database has little
// space on a full disk.
const atomicWrites = 2

// spareIntent is the size of an intent for which the database always has space, if need be by its
// spare file.
const spareIntent = 256 << 10

// WriteAtomic implements Engine. No other request can use the replica meanwhile, so no read sees
// only a part of the write.
func (s *Store) WriteAtomic(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) error {
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	replaceCRCs(id, off, codes, data)
	p, err := blocksOf(id, off, codes, data)
	if err == nil && len(codes) > MaxAtomic {
		err = storeapi.ErrInvalid
	}
	if err != nil {
		return chunkError(id, err)
	}
	room, err := s.reserve(roomForCodes(codes))
	if err != nil {
		return chunkError(id, err)
	}
	defer s.release(room)
	s.intents <- struct{}{}
	defer func() { <-s.intents }()
	l, err := s.enterAlone(r, a, p, codes)
	if err != nil {
		return chunkError(id, err)
	}
	defer l.sync.running.Unlock()
	defer r.mu.Unlock()
	in := intent{layer: l.num, first: p.first(), codes: codes, data: data}
	for _, lower := range r.exposedBy(l.num, codes) {
		if err := s.dropMoved(lower, in); err != nil {
			return chunkError(id, err)
		}
	}
	return chunkError(id, s.replace(l, in, forData))
}

// enterAlone is enter, but returns with r.mu held exclusively, and no sync of the layer in
// progress. The layers that the codes expose are ready too.
func (s *Store) enterAlone(r *replica, a storeapi.Access, p span, codes []uint32) (*layer, error) {
	exposed := func() []*layer { return r.exposedBy(a.Layer, codes) }
	for {
		l, err := s.enter(r, a, p, forUpkeep) // reconciling must be able to complete a discard
		if err != nil {
			return nil, err
		}
		r.mu.RUnlock()
		l.sync.running.Lock()
		r.mu.Lock()
		err = r.admitWrite(a, p)
		if err == nil && l == r.taking(a.Layer) && l.readyFor(r.needs(p)) && ready(exposed()) && r.log.open.Load() {
			r.noteWrite(p)
			return l, nil
		}
		r.mu.Unlock()
		l.sync.running.Unlock()
		if err == nil {
			err = s.loadLayers(r, exposed)
		}
		if err != nil {
			return nil, err
		}
	}
}

// replace carries out an atomic write. First come all steps that may run out of space, then the
// intent, durably, then the blocks, durably. If storing the blocks fails, the replica has failed,
// and the intent stays: should the process end before the failure is recorded, the blocks are still
// whole after the next start. If the database fails, the replica has failed too. The database may
// have the intent, which would undo later writes.
func (s *Store) replace(l *layer, in intent, why purpose) error {
	if s.options.LeftOut.Has(rules.Atomic) {
		return s.replaceInParts(l, in)
	}
	if err := s.makeRoom(l, in, why); err != nil {
		return err
	}
	key := idKey(kindIntent, l.r.id)
	err := s.db.commit(disk.Change{Key: key, Value: in.encode()})
	if err == nil {
		err = s.carryOut(l, in)
	}
	if err == nil {
		err = s.syncReplaced(l)
	}
	if err == nil {
		err = s.db.commit(disk.Change{Key: key})
	}
	if err != nil {
		return s.fail(l.r, "atomic write", err)
	}
	return nil
}

// makeRoom allocates the space that the write needs, without visible effect: it writes the data of
// blocks that have none yet, and the part of the table as it is.
func (s *Store) makeRoom(l *layer, in intent, why purpose) error {
	if _, free, err := s.fs.Space(s.dir); err != nil || len(in.data) > spareIntent && free < uint64(2*len(in.data)) {
		return diskError(cmp.Or(err, error(storeapi.ErrNoSpace)))
	}
	var fresh int64
	for i, c := range in.codes {
		if chunk.HasData(c) && !chunk.HasData(l.code(in.first+uint32(i))) {
			fresh++
		}
	}
	if err := s.space.take(fresh*chunk.BlockSize, why); err != nil {
		return err
	}
	err := s.fillRoom(l, in)
	if err != nil {
		s.space.give(fresh * chunk.BlockSize)
		s.punchLeftovers(l, in.first, uint32(len(in.codes)))
	}
	return err
}

// fillRoom writes these after the space was accounted for.
func (s *Store) fillRoom(l *layer, in intent) error {
	l.strayWrites.Add(1)
	data := in.data
	for i, c := range in.codes {
		if !chunk.HasData(c) {
			continue
		}
		block := in.first + uint32(i)
		if !chunk.HasData(l.code(block)) {
			if _, err := l.f.WriteAt(data[:chunk.BlockSize], l.offset(block)); err != nil {
				return s.noRoom(l, err)
			}
		}
		data = data[chunk.BlockSize:]
	}
	return s.takeTable(l, in.first, uint32(len(in.codes)))
}

// noRoom handles a failed write of data that are not visible yet: if the disk is full, the replica
// is still good.
func (s *Store) noRoom(l *layer, cause error) error {
	if errors.Is(cause, disk.ErrNoSpace) {
		s.space.full()
		return storeapi.ErrNoSpace
	}
	return l.failWrite(s, "write", cause)
}

// carryOut stores the blocks, run by run. Their space was allocated before.
func (s *Store) carryOut(l *layer, in intent) error {
	if l.r.rebuild != nil {
		l.r.rebuild.written(l, in.first, uint32(len(in.codes)))
	}
	for run := range in.runs {
		if len(run.data) == 0 {
			if err := s.storeEmpty(l, run.first, uint32(len(run.codes)), run.codes[0]); err != nil {
				return err
			}
			continue
		}
		if _, err := l.f.WriteAt(run.data, l.offset(run.first)); err != nil {
			return err
		}
		if err := s.storeSums(l, run.first, run.data, run.codes, false); err != nil {
			return err
		}
	}
	return nil
}

// syncReplaced makes the blocks durable: in the journal, in the file, or in both.
func (s *Store) syncReplaced(l *layer) error {
	if !s.journaled(l.r) {
		return s.syncLocked(l)
	}
	if err := s.syncJournal(); err != nil || !l.needsFileSync() {
		return err
	}
	return s.syncLocked(l)
}

// replaceInParts stores block by block, as a store without the rule would do. It exists only for
// tests that leave the rule out.
func (s *Store) replaceInParts(l *layer, in intent) error {
	data := in.data
	for i := range in.codes {
		n := 0
		if chunk.HasData(in.codes[i]) {
			n = chunk.BlockSize
		}
		if _, err := s.putBlocks(l, in.first+uint32(i), in.codes[i:i+1], data[:n]); err != nil {
			return err
		}
		data = data[n:]
	}
	return s.syncReplaced(l)
}
