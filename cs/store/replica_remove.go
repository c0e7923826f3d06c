package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// Remove implements Engine.
func (s *Store) Remove(ids []chunk.ID) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	held := s.locked(ids, false)
	defer unlock(held)
	errs := make([]error, len(held))
	_ = parallel(len(held), func(i int) error {
		errs[i] = chunkError(held[i].id, diskError(s.removeReplica(held[i])))
		s.options.progress()
		return nil
	})
	for _, r := range held {
		s.unplace(r)
	}
	return errors.Join(errs...)
}

// removeReplica deletes a replica. The caller holds r.ctl.
//
//  1. It records durably that the replica is being removed.
//  2. It deletes the files or, if they were found bad, sets them aside.
//  3. It deletes the record.
//
// After a crash in between, Open continues with the second step.
func (s *Store) removeReplica(r *replica) error {
	if r.state == 0 {
		return nil
	}
	rec := r.record()
	again := rec.state == removing
	rec.state = removing
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	if !again {
		s.space.give(s.allocated(r.id, rec.fileNums()))
	}
	s.retire(r, rec.layers)
	r.rebuild.end()
	if rec.damaged {
		s.setAside(r.id, rec.fileNums())
	}
	if err := s.removeFiles(r.id, rec.fileNums()); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.layers = rec.layersOf(r) // the next attempt needs the names of the files
		return err
	}
	err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id)}, disk.Change{Key: idKey(kindActivity, r.id)}, newMark(r.id, false),
		disk.Change{Key: idKey(kindVerified, r.id)}, disk.Change{Key: idKey(kindIntent, r.id)})
	if err != nil {
		return err
	}
	r.removed.Add(1)
	r.resetFailure()
	r.verified.Store(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.unverified, r.damaged, r.version, r.old, r.rebuild = 0, Sound, false, 0, 0, nil
	r.pack, r.seal = packRef{}, nil
	r.log.removed()
	return nil
}

// allocated returns how many bytes the files of a replica take on the disk.
func (s *Store) allocated(id chunk.ID, files []uint32) (bytes int64) {
	for _, num := range files {
		if n, err := s.fs.Allocated(s.layerName(id, num)); err == nil {
			bytes += n
		}
	}
	return bytes
}

// dropFiles deletes files of a replica that stays, and counts their space as free.
func (s *Store) dropFiles(id chunk.ID, files []uint32) error {
	bytes := s.allocated(id, files)
	err := s.removeFiles(id, files)
	if err == nil {
		s.space.give(bytes)
	}
	return err
}

// retire closes layers for good. The caller holds r.ctl.
func (s *Store) retire(r *replica, nums []uint32) {
	for _, num := range nums {
		l := r.layer(num)
		if l == nil {
			continue
		}
		l.sync.running.Lock() // wait for a sync in progress, which uses the file
		r.mu.Lock()
		l.dirty.Store(false)
		if err := s.forget([]*layer{l}); err != nil {
			s.logger.Warn("cannot close a file", "chunk", r.id.String(), "layer", num, "error", err)
		}
		kept := make([]*layer, 0, len(r.layers))
		for _, other := range r.layers {
			if other != l {
				kept = append(kept, other)
			}
		}
		r.layers = kept
		r.mu.Unlock()
		l.sync.running.Unlock()
	}
}

// unplace removes a replica in state 0 from the maps. The caller holds r.ctl.
func (s *Store) unplace(r *replica) {
	if r.state != 0 {
		return
	}
	sh := s.shard(r.id)
	sh.mu.Lock()
	delete(sh.m, r.id)
	sh.mu.Unlock()
	r.file.mu.Lock()
	defer r.file.mu.Unlock()
	if r.file.replicas[r.id.Index] == r {
		delete(r.file.replicas, r.id.Index)
		delete(r.file.bases, r.id.Index)
	}
	if len(r.file.replicas) == 0 { // a map never shrinks, and the file stays even if its volume was deleted
		r.file.replicas = map[uint32]*replica{}
	}
}

// finishRemovals completes the removals that a crash has interrupted.
func (s *Store) finishRemovals() error {
	var ids []chunk.ID
	for i := range s.shards {
		for id, r := range s.shards[i].m {
			if r.state == removing {
				ids = append(ids, id)
			}
		}
	}
	return s.Remove(ids)
}
