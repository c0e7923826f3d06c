package store

import (
	"errors"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// ErrUnusable means that the store has no replica from which a chunk could continue.
var ErrUnusable = errors.New("the outdated replica is missing or packed")

var errSalvaged = errors.New("the outdated replica is being salvaged")

// Revival describes the stale replica of a chunk that has no other left.
//
// Reviving it keeps its version, so that the step can be repeated until the leader has committed
// it. The leader bumps the version afterward.
type Revival struct {
	ID       chunk.ID
	Blocks   uint32
	Layers   []uint32 // of the file
	Epoch    uint64
	Departed uint64 // the chunk's last version with this replica in sync
	Complete uint32 // the highest layer that the leader counts as complete
}

// Reviver has the operations on such a replica.
type Reviver struct {
	Revival
	s *Store
}

// Reviver returns the operations on the replica of a former member.
func (s *Store) Reviver(o Revival) Reviver { return Reviver{o, s} }

// baseOrigin shows that a replica which aborted rebuilds have used as their base still has the
// layers that it had before. It is only in memory.
type baseOrigin struct {
	version uint64 // before the first of them
	emptied uint32 // the lowest layer from which a rebuild has removed blocks
}

// noteBase is called before a prepared replica takes its new record, with r.mu held exclusively.
// whole says that it has kept all its files.
func (r *replica) noteBase(whole bool) {
	f := r.file
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case !whole || r.pack.exists(): // a rebuild may take the pack away
		delete(f.bases, r.id.Index)
	case f.bases == nil:
		f.bases = map[uint32]*baseOrigin{r.id.Index: {r.version, noLayer}}
	case f.bases[r.id.Index] == nil:
		f.bases[r.id.Index] = &baseOrigin{r.version, noLayer}
	}
}

// noteEmptied is called with the replica's mu held.
func (l *layer) noteEmptied() {
	if l.r.state != Syncing {
		return
	}
	f := l.r.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if origin := f.bases[l.r.id.Index]; origin != nil {
		origin.emptied = min(origin.emptied, l.num)
	}
}

// complete returns the highest layer that is as it was when the replica left (FormerSame). A
// damaged or an outdated replica may lack even flushed writes.
func (o Revival) complete(r *replica) uint32 {
	r.file.mu.Lock()
	defer r.file.mu.Unlock()
	switch origin := r.file.bases[r.id.Index]; {
	case r.damaged || r.unverified == Outdated:
		return 0
	case r.version <= o.Departed:
		return o.Complete
	case origin != nil && origin.version <= o.Departed:
		return min(o.Complete, origin.emptied-1)
	}
	return 0
}

// Inspect returns the highest layer that a salvage could keep, or 0. It changes nothing.
func (o Reviver) Inspect() uint32 {
	r := o.s.lockOne(o.ID, false)
	if r == nil {
		return 0
	}
	defer r.ctl.Unlock()
	if o.isUnusable(r) || r.failed.Load() {
		return 0
	}
	return o.complete(r)
}

func (o Revival) isUnusable(r *replica) bool {
	return r.state == 0 || r.state == removing || r.pack.exists() || r.blocks != o.Blocks
}

// lock fences the file, and returns the stale replica with ctl held and all its writes synced.
func (o Revival) lock(s *Store) (*replica, error) {
	p := Preparation{ID: o.ID, Blocks: o.Blocks, Layers: o.Layers, Epoch: o.Epoch, Version: o.Departed, State: InSync}
	if s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	if err := p.validate(); err != nil {
		return nil, err
	}
	if err := s.file(o.ID.File, true).update(s.db, p.updateFile); err != nil {
		return nil, err
	}
	if r := s.lookup(o.ID); r != nil { // the file of a merged layer may have the name that the mask needs
		if err := s.removeOldOf(r); err != nil {
			return nil, err
		}
	}
	r := s.lockOne(o.ID, false)
	if r == nil {
		return nil, ErrUnusable
	}
	var err error
	switch {
	case o.isUnusable(r):
		err = ErrUnusable
	case r.state != Stale:
		err = errChanged
	case r.failed.Load():
		err = storeapi.ErrIO
	default:
		err = s.syncLayers(r.dirtyLayers())
	}
	if err != nil {
		r.ctl.Unlock()
		return nil, err
	}
	return r, nil
}

// Continue makes the replica in sync as it is, but unverified and Outdated. Crash recovery then
// clears it, and records the loss.
func (o Reviver) Continue() error {
	s := o.s
	r, err := o.lock(s)
	if err != nil {
		return chunkError(o.ID, err)
	}
	defer r.ctl.Unlock()
	if aside, err := o.aside(s.fs, s.dir); err != nil || aside.begun {
		return chunkError(o.ID, errors.Join(err, errSalvaged))
	}
	if err := s.open(r, 0); err != nil {
		return chunkError(o.ID, err)
	}
	rec := r.record()
	rec.state, rec.damaged = InSync, false
	err = s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()},
		disk.Change{Key: idKey(kindActivity, r.id), Value: []byte{byte(Outdated)}})
	if err != nil {
		return chunkError(o.ID, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unverified = Outdated
	r.assign(rec)
	r.forgetDeparture()
	return nil
}

// forgetDeparture is called with r.mu held exclusively.
func (r *replica) forgetDeparture() {
	r.demoted, r.flushable, r.trustedBase = false, false, false
	r.reported.Store(false)
}

// Salvage makes the replica in sync with the layers up to kept, which it has completely. If the
// file has further ones, it sets those aside, and masks them by a layer of lost blocks.
func (o Reviver) Salvage() (kept uint32, masked bool, err error) {
	s := o.s
	r, err := o.lock(s)
	if err != nil {
		return 0, false, chunkError(o.ID, err)
	}
	defer r.ctl.Unlock()
	aside, err := o.aside(s.fs, s.dir)
	if err != nil {
		return 0, false, chunkError(o.ID, diskError(err))
	}
	complete := o.complete(r)
	if aside.begun { // an earlier attempt has moved the higher layers away
		complete = min(complete, aside.kept)
	}
	// A complete layer does not count if its snapshot was deleted, and it is a part of the next one.
	for _, layer := range r.file.goneLayers().Standing(o.Layers) {
		if layer > complete {
			masked, err = true, o.mask(s, r, aside, kept, layer)
			break
		}
		kept = layer
	}
	if err == nil {
		err = s.admitted(r, r.version)
	}
	if err != nil {
		return 0, false, chunkError(o.ID, diskError(err))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forgetDeparture()
	return kept, masked, nil
}

// mask replaces the layers above kept by one in which all blocks are lost (FormerMask).
func (o Revival) mask(s *Store, r *replica, aside asideLayers, kept, mask uint32) error {
	if s.options.LeftOut.Has(rules.FormerMask) {
		return nil
	}
	rec := r.record()
	rec.since = s.nextRecord() // the files are synced, and a replay would miss those that move
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	leaving := slices.Clone(r.above(kept))
	if err := aside.take(s, r, kept, leaving); err != nil {
		return err
	}
	for _, l := range leaving {
		s.retire(r, []uint32{l.num})
	}
	f, directory, err := s.createFile(chunk.Header{ID: r.id, Layer: mask, Blocks: r.blocks}, true)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close(), s.directories.sync([]string{directory})[directory]); err != nil {
		return err
	}
	rec = r.record()
	rec.layers, rec.damaged = append(rec.layers, mask), false
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	r.setLayers(rec.layers)
	s.space.used.Add(chunk.HeaderSize)
	return nil
}
