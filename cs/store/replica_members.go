package store

import (
	"iter"
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// SyncReplica completes the pull of a syncing replica of exactly this version. When it returns, all
// pulled and written blocks are durable, and Promote is allowed even after a restart.
func (s *Store) SyncReplica(id chunk.ID, version uint64) error {
	if r := s.lookup(id); r != nil {
		_ = s.syncLayers(r.dirtyLayers()) // most of the data, while the replica can still be bumped or dropped; if this fails, the replica has failed
	}
	r, err := s.lockSyncing(id, version)
	if err != nil {
		return chunkError(id, err)
	}
	defer r.ctl.Unlock()
	if r.state == InSync || r.pulled && r.rebuild == nil {
		return nil
	}
	if err := s.complete(r); err != nil {
		return chunkError(id, err)
	}
	rec := r.record()
	rec.pulled = true
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()}); err != nil {
		return chunkError(id, err)
	}
	r.set(rec)
	return nil
}

// lockSyncing returns the replica with ctl held if it has this version and is being rebuilt, or is
// in sync already.
func (s *Store) lockSyncing(id chunk.ID, version uint64) (*replica, error) {
	if s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	r := s.lockOne(id, false)
	if r == nil {
		return nil, storeapi.ErrNoChunk
	}
	err := r.check(storeapi.Access{Version: version, Peer: true}, useTable)
	if err == nil && r.state == Syncing && r.rebuild == nil && !r.pulled {
		err = storeapi.ErrStaleReplica // its rebuild ended with a restart
	}
	if err != nil {
		r.ctl.Unlock()
		return nil, err
	}
	return r, nil
}

// complete finishes the rebuild and syncs its layers. The caller holds r.ctl.
func (s *Store) complete(r *replica) error {
	if r.rebuild != nil {
		if err := s.Packing().finishRebuild(r); err != nil {
			return err
		}
	}
	return s.syncPromised(r.dirtyLayers())
}

// Promote implements Engine. It may be repeated.
func (s *Store) Promote(id chunk.ID, version uint64) error {
	r, err := s.lockSyncing(id, version)
	if err != nil {
		return chunkError(id, err)
	}
	defer r.ctl.Unlock()
	if r.state == InSync {
		return nil
	}
	if err := s.complete(r); err != nil {
		return chunkError(id, err)
	}
	return chunkError(id, s.admitted(r, version))
}

// admitted makes a replica a sound member, durably. The replica is in the activity log after that,
// as it may have writes that the holder has in flight (R7open), unless it is a clean copy.
func (s *Store) admitted(r *replica, version uint64) error {
	if err := s.open(r, 0); err != nil {
		return err
	}
	rec := r.record()
	rec.state, rec.version, rec.pulled = InSync, version, false
	err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()},
		disk.Change{Key: idKey(kindActivity, r.id), Value: []byte{byte(Sound)}})
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.assign(rec)
	r.unverified, r.flushable = Sound, false
	if r.rebuild.isCleanCopy() {
		s.leaveLog(r) // no need to wait: an entry that survives a crash only causes a verification
	}
	r.rebuild.end()
	r.rebuild = nil
	r.log.touch()
	if s.options.LeftOut.Has(rules.R7open) {
		r.log.open.Store(false)
		return s.db.commit(disk.Change{Key: idKey(kindActivity, r.id)})
	}
	return nil
}

// Demote implements Engine.
func (s *Store) Demote(ids []chunk.ID) error { return s.demote(ids, false) }

// Quarantine marks a replica as stale, durably, and as bad, so that it is never the base of a
// rebuild (R10): its data did not match a checksum. Its files are kept for inspection until the
// replica is removed or prepared again.
func (s *Store) Quarantine(id chunk.ID) error { return s.demote([]chunk.ID{id}, true) }

func (s *Store) demote(ids []chunk.ID, damaged bool) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if s.options.LeftOut.Has(rules.R6stale) && !damaged {
		return nil
	}
	held := s.locked(ids, false)
	defer unlock(held)
	var recs []record
	var changes []disk.Change
	for _, r := range held {
		rec := r.record()
		if rec.state == InSync || rec.state == Syncing || rec.state == Stale {
			rec.state, rec.pulled = Stale, false
			rec.damaged = rec.damaged || damaged || r.failed.Load()
			changes = append(changes, disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()})
		}
		recs = append(recs, rec)
	}
	if err := s.db.commit(changes...); err != nil {
		return err
	}
	for i, r := range held {
		if recs[i].state != Stale {
			continue
		}
		r.mu.Lock()
		r.assign(recs[i])
		r.rebuild.end()
		r.rebuild = nil
		r.demoted = true
		r.mu.Unlock()
		if recs[i].damaged { // recordFailure records failures since then
			r.resetFailure()
		}
	}
	return nil
}

// replicas yields the replicas of all shards. It holds no lock during a call of yield.
func (s *Store) replicas() iter.Seq[*replica] {
	return func(yield func(*replica) bool) {
		for i := range s.shards {
			sh := &s.shards[i]
			sh.mu.RLock()
			all := slices.Collect(maps.Values(sh.m))
			sh.mu.RUnlock()
			for _, r := range all {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// Inventory implements Engine.
func (s *Store) Inventory(yield func(Replica) bool) {
	for r := range s.replicas() {
		r.mu.RLock()
		entry := Replica{ID: r.id, Version: r.version, State: r.state, Unverified: r.unverified, Blocks: r.blocks,
			Damaged: r.damaged || r.reported.Load(), Unused: r.log.unused.Load(), Epoch: r.file.epoch.Load(), Pack: r.pack.identity(r.id),
			TornJournal: s.tornJournal && r.unverified != Sound, Origin: r.file.storedOrigin()}
		if top := r.top(); top != nil {
			entry.Layer = r.file.goneLayers().owner(top.num)
		}
		if !s.options.LeftOut.Has(rules.PackHeard) {
			entry.Layer = max(entry.Layer, r.pack.top)
		}
		if r.failed.Load() {
			entry.State = Stale
		}
		if r.rebuild != nil {
			entry.Unverified = Sound // the rebuild verifies its base
		}
		r.mu.RUnlock()
		if entry.State != 0 && entry.State != removing && !yield(entry) {
			return
		}
	}
}

// Ready tells whether a write to the chunk can go ahead without waiting: for the activity log,
// for the disk to load the layer, for writeback, or for space in the journal.
func (s *Store) Ready(id chunk.ID, layer, off, length uint32) bool {
	r := s.lookup(id)
	if r == nil || !r.mu.TryRLock() {
		return r == nil // without a replica, the write is refused at once
	}
	defer r.mu.RUnlock()
	l := r.taking(layer)
	p := span{off, length}
	if !p.in(r.blocks) {
		return true // it is refused at once
	}
	if r.pack.exists() && !p.whole() { // the rest of the block may be on another server
		return false
	}
	return r.log.open.Load() && l != nil && l.readyFor(r.needs(p)) && s.chainReady(r, layer, p) &&
		s.delay(r.file) == 0 && (!s.journaling() || s.journal.HasRoom(journal.RoomFor(p.count())))
}
