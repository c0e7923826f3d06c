package store

import (
	"cmp"
	"errors"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// Fence implements Engine.
func (s *Store) Fence(file, epoch uint64) ([]storeapi.ChunkVersion, error) {
	if s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	if epoch == 0 {
		return nil, storeapi.ErrInvalid
	}
	f := s.file(file, true)
	if err := s.raiseEpoch(f, epoch); err != nil {
		return nil, err
	}
	if have := f.epoch.Load(); have != epoch {
		return nil, storeapi.ErrStaleEpoch{Have: have}
	}
	return f.open(), nil
}

// raiseEpoch raises the file's epoch to at least this one, durably. When it returns, no write of a
// lower epoch is in progress.
func (s *Store) raiseEpoch(f *file, epoch uint64) error {
	f.ctl.Lock()
	defer f.ctl.Unlock()
	if f.epoch.Load() >= epoch {
		return nil
	}
	if err := s.db.commit(disk.Change{Key: epochKey(f.id), Value: encodeUint64(epoch)}); err != nil {
		return err
	}
	f.epoch.Store(epoch)
	for _, r := range f.all() {
		r.mu.Lock()
		r.mu.Unlock() //lint:ignore SA2001 waits for the requests that were admitted before
	}
	return nil
}

// open returns the file's chunks that are in the activity log, in order.
func (f *file) open() []storeapi.ChunkVersion {
	var open []storeapi.ChunkVersion
	for _, r := range f.all() {
		r.mu.RLock()
		if r.log.open.Load() && (r.state == InSync || r.state == Syncing) {
			open = append(open, storeapi.ChunkVersion{Index: r.id.Index, Version: r.version})
		}
		r.mu.RUnlock()
	}
	slices.SortFunc(open, func(a, b storeapi.ChunkVersion) int { return int(int64(a.Index) - int64(b.Index)) })
	return open
}

// locked returns the replicas with these ids, each once and in order, with ctl held. If make is
// set, it creates missing ones; otherwise it leaves them out.
func (s *Store) locked(ids []chunk.ID, make bool) []*replica {
	ids = slices.Clone(ids)
	slices.SortFunc(ids, compareIDs)
	var held []*replica
	for _, id := range slices.Compact(ids) {
		if r := s.lockOne(id, make); r != nil {
			held = append(held, r)
		}
	}
	return held
}

func compareIDs(a, b chunk.ID) int {
	return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Index, b.Index))
}

// lockOne returns the replica with ctl held. If the replica was removed during the wait, it is
// looked up again.
func (s *Store) lockOne(id chunk.ID, make bool) *replica {
	for {
		r := s.lookup(id)
		if r == nil {
			if !make {
				return nil
			}
			r = s.place(id)
		}
		r.ctl.Lock()
		if s.lookup(id) == r {
			return r
		}
		r.ctl.Unlock()
	}
}

func unlock(held []*replica) {
	for _, r := range held {
		r.ctl.Unlock()
	}
}

// BumpVersions implements Engine. It bumps all chunks that it can, and joins the errors of the
// others.
func (s *Store) BumpVersions(file, epoch uint64, chunks []storeapi.ChunkVersion) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if epoch != 0 {
		if _, err := s.fenced(file, epoch); err != nil {
			return err
		}
	}
	want := map[chunk.ID]uint64{}
	var ids []chunk.ID
	for _, c := range chunks {
		id := chunk.ID{File: file, Index: c.Index}
		want[id] = max(want[id], c.Version)
		ids = append(ids, id)
	}
	held := s.locked(ids, false)
	defer unlock(held)
	return s.bump(held, epoch, want)
}

func (s *Store) bump(held []*replica, epoch uint64, want map[chunk.ID]uint64) error {
	var errs []error
	var rising []*replica
	var recs []record
	var changes []disk.Change
	for _, r := range held {
		rec := r.record()
		if err := r.mayBump(epoch, want[r.id]); err != nil {
			errs = append(errs, chunkError(r.id, err))
		} else if rec.version < want[r.id] {
			rec.version = want[r.id]
			rising, recs = append(rising, r), append(recs, rec)
			changes = append(changes, disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()})
		}
		delete(want, r.id)
	}
	for id := range want {
		errs = append(errs, chunkError(id, storeapi.ErrNoChunk))
	}
	if err := s.db.commit(changes...); err != nil {
		return errors.Join(append(errs, err)...)
	}
	for i, r := range rising {
		r.set(recs[i])
	}
	return errors.Join(errs...)
}

// mayBump returns why a replica cannot get this version, or nil. The metadata servers (epoch 0) may
// bump unverified members too.
func (r *replica) mayBump(epoch, version uint64) error {
	switch {
	case epoch != 0 && r.file.epoch.Load() != epoch && !r.file.left.Has(rules.R5fence):
		return storeapi.ErrStaleEpoch{Have: r.file.epoch.Load()}
	case r.state == 0 || r.state == removing:
		return storeapi.ErrNoChunk
	case r.failed.Load():
		return storeapi.ErrIO
	case r.state == Stale:
		return storeapi.ErrStaleReplica
	case epoch != 0 && r.unverified != Sound && r.rebuild == nil:
		return storeapi.ErrUnverified
	case version < r.version:
		return storeapi.ErrStaleVersion{Have: r.version}
	}
	return nil
}
