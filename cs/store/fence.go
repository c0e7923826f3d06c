package store

import (
	"cmp"
	"errors"
	"maps"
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
	if err := f.update(s.db, func(rec *fileRecord) { rec.epoch = max(rec.epoch, epoch) }); err != nil {
		return nil, err
	}
	if have := f.epoch.Load(); have != epoch {
		return nil, storeapi.ErrStaleEpoch{Have: have}
	}
	return f.open(), nil
}

// fence enforces an epoch that has become durable. The caller holds f.ctl.
func (f *file) fence(epoch uint64) {
	f.epoch.Store(epoch)
	for _, r := range f.all() {
		r.mu.Lock()
		r.mu.Unlock() //lint:ignore SA2001 waits for the requests that were admitted before
	}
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
	bumps := make([]Bump, len(chunks))
	for i, c := range chunks {
		bumps[i] = Bump{chunk.ID{File: file, Index: c.Index}, c.Version}
	}
	return errors.Join(s.bump(epoch, bumps)...)
}

// Bump is the new version of a replica.
type Bump struct {
	ID      chunk.ID
	Version uint64
}

// BumpAll sets versions for the metadata servers, in one transaction for any number of files. It
// returns one error for each entry. A replica that is listed twice gets the higher version.
func (s *Store) BumpAll(bumps []Bump) []error {
	if s.closed.Load() {
		return slices.Repeat([]error{storeapi.ErrClosed}, len(bumps))
	}
	return s.bump(0, bumps)
}

func (s *Store) bump(epoch uint64, bumps []Bump) []error {
	want, results := map[chunk.ID]uint64{}, map[chunk.ID]error{}
	for _, b := range bumps {
		if r := s.lookup(b.ID); epoch != 0 && r != nil && !r.failed.Load() && r.awaitsVerification() {
			results[b.ID] = storeapi.ErrUnverified // without waiting for ctl, which a verification holds
			continue
		}
		want[b.ID], results[b.ID] = max(want[b.ID], b.Version), storeapi.ErrNoChunk
	}
	held := s.locked(slices.Collect(maps.Keys(want)), false)
	defer unlock(held)
	var rising []*replica
	var recs []record
	var changes []disk.Change
	for _, r := range held {
		if results[r.id] = r.mayBump(epoch, want[r.id]); results[r.id] == nil && r.version < want[r.id] {
			rec := r.record()
			rec.version = want[r.id]
			rising, recs = append(rising, r), append(recs, rec)
			changes = append(changes, disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()})
		}
	}
	err := s.db.commit(changes...)
	for i, r := range rising {
		if results[r.id] = err; err == nil {
			r.set(recs[i])
		}
	}
	errs := make([]error, len(bumps))
	for i, b := range bumps {
		errs[i] = chunkError(b.ID, results[b.ID])
	}
	return errs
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
