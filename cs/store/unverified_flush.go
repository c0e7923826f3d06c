package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// awaitsVerification reports whether the replica is an unverified member. The caller does not hold
// r.mu.
func (r *replica) awaitsVerification() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.unverified != Sound && r.rebuild == nil && (r.state == InSync || r.state == Syncing)
}

func (r *replica) allowsFlush() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.flushable || r.file.left.Has(rules.R9early)
}

// addCrashed records an unverified replica. It is called only while the store is being opened.
func (f *file) addCrashed(r *replica) {
	f.crashed.CompareAndSwap(nil, new([]*replica))
	list := f.crashed.Load()
	*list = append(*list, r)
}

// unverified returns an error if a member of the file is unverified here. Writes from before its
// process crashed are not marked as dirty any more, and may not be durable (R9unverified).
func (f *file) unverified() (err error) {
	crashed := f.crashed.Load()
	if crashed == nil {
		return nil
	}
	for _, r := range *crashed {
		if !r.awaitsVerification() {
			continue
		}
		if !r.allowsFlush() {
			return chunkError(r.id, storeapi.ErrUnverified)
		}
		err = storeapi.ErrFlushedUnverified
	}
	if err == nil {
		f.crashed.Store(nil)
	}
	return err
}

// AllowFlush lets flushes pass an unverified replica (R9early). Unless the loss of its unflushed
// writes is recorded, it must still have them, and is synced first.
func (s *Store) AllowFlush(id chunk.ID, lossRecorded bool) error {
	r := s.lookup(id)
	if r == nil || !r.awaitsVerification() || r.allowsFlush() {
		return nil
	}
	if !lossRecorded {
		if err := r.syncUnverified(s); err != nil {
			return chunkError(id, err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flushable = r.unverified != Sound
	return nil
}

// syncUnverified syncs what a crashed process has left in the page cache. It reads nothing.
func (r *replica) syncUnverified(s *Store) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	if r.unverified != ProcessDied {
		return storeapi.ErrUnverified
	}
	for _, l := range r.layers {
		f, err := s.fs.Open(s.layerName(r.id, l.file))
		if err != nil {
			return err
		}
		if err = f.Sync(); err != nil {
			err = s.fail(r, "sync", err)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
