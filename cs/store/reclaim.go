package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// # What discards leave
//
// When a discard hides a block of a lower layer, its data may be punched only after the code
// without data is durable (write_first.go). A guest that trims its file system would then wait for
// a sync with each range. So the store leaves the data in place, and Reclaim frees their space
// later, with two syncs for all of them. Only if the disk is nearly full are they punched at once.
//
// If Reclaim never comes, this costs only space. A write never assumes that the file has a hole
// where a block's code is chunk.Zeros, but checks it. After a restart, the store does not know
// which replicas have such data. They are freed when the replica is cleared, or verified while it
// is not in use.

// reclaim tracks the space that discards have left in a replica.
type reclaim struct {
	some    atomic.Bool // discards have left data
	unsure  atomic.Bool // Reclaim may have punched holes that are not durable yet
	running sync.Mutex  // held by Reclaim

	mu    sync.Mutex
	fresh map[uint32]bitmap // by layer: blocks discarded since Reclaim began, whose codes may not be durable; nil: it is not running
}

// leave leaves the data of n discarded blocks in place, if the disk has enough space. Otherwise it
// returns false. The caller holds the replica's mu.
func (s *Store) leave(l *layer, first, n uint32) bool {
	if !s.space.ample.Load() || l.r.rebuild != nil {
		return false
	}
	r := &l.r.reclaim
	r.mu.Lock()
	defer r.mu.Unlock()
	r.some.Store(true)
	if r.fresh == nil {
		return true
	}
	fresh := r.fresh[l.num]
	if fresh == nil {
		fresh = make(bitmap, (l.r.blocks+63)/64)
		r.fresh[l.num] = fresh
	}
	for block := first; block < first+n; block++ {
		fresh.add(block)
	}
	return true
}

// Reclaimable implements Engine.
func (s *Store) Reclaimable() (ids []chunk.ID) {
	for r := range s.replicas() {
		if !r.reclaim.some.Load() {
			continue
		}
		r.mu.RLock()
		if r.verifiable() == nil {
			ids = append(ids, r.id)
		}
		r.mu.RUnlock()
	}
	return ids
}

// Reclaim implements Engine.
func (s *Store) Reclaim(id chunk.ID, pace func(bytes int) error) error {
	r := s.lookup(id)
	if r == nil {
		return chunkError(id, storeapi.ErrNoChunk)
	}
	return chunkError(id, s.reclaim(r, pace))
}

func (s *Store) reclaim(r *replica, pace func(bytes int) error) error {
	r.reclaim.running.Lock()
	defer r.reclaim.running.Unlock()
	layers, err := r.beginReclaim()
	if err != nil {
		return err
	}
	err = s.syncLayers(r.dirtyLayers()) // includes the codes of everything that was discarded before
	for i := 0; i < len(layers) && err == nil; i++ {
		err = s.reclaimLayer(r, layers[i], pace)
	}
	if err == nil && r.reclaim.unsure.Load() {
		err = s.syncLayers(r.dirtyLayers())
	}
	r.endReclaim(err)
	return err
}

// beginReclaim returns the layers to be searched. From now on, leave records new discards.
func (r *replica) beginReclaim() ([]*layer, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.verifiable(); err != nil {
		return nil, err
	}
	r.reclaim.some.Store(false)
	r.reclaim.fresh = map[uint32]bitmap{}
	return slices.Clone(r.layers), nil
}

func (r *replica) endReclaim(err error) {
	r.reclaim.mu.Lock()
	defer r.reclaim.mu.Unlock()
	r.reclaim.fresh = nil
	if err != nil {
		r.reclaim.some.Store(true)
		return
	}
	r.reclaim.unsure.Store(false)
}

func (s *Store) reclaimLayer(r *replica, l *layer, pace func(bytes int) error) error {
	for next := uint32(0); ; {
		if err := s.lockLayer(r, l); err != nil {
			return err
		}
		n, err := s.reclaimNext(l, next)
		last := n == r.blocks
		r.mu.Unlock()
		if err != nil || last {
			return err
		}
		if err := pace(chunk.BlockSize); err != nil {
			return err
		}
		next = n
	}
}

// lockLayer takes the replica's mu exclusively, with the layer ready.
func (s *Store) lockLayer(r *replica, l *layer) error {
	for {
		r.mu.Lock()
		err := r.verifiable()
		if err == nil && r.layer(l.num) != l || s.closed.Load() {
			err = errChanged
		}
		if err == nil && l.ready() {
			return nil
		}
		r.mu.Unlock()
		if err == nil {
			err = s.loadLayers(r, func() []*layer { return r.part(l.num, 0) })
		}
		if err != nil {
			return err
		}
	}
}

// reclaimNext punches the data of one run of discarded blocks, the first one from a block on, and
// returns where to continue. It does only one run because no request can use the replica meanwhile.
func (s *Store) reclaimNext(l *layer, first uint32) (next uint32, err error) {
	fresh := l.r.reclaim.fresh[l.num]
	left := func(block uint32) bool { return l.code(block) == chunk.Zeros && (fresh == nil || !fresh.has(block)) }
	for first < l.r.blocks {
		end := first
		for end < l.r.blocks && left(end) {
			end++
		}
		if end == first {
			first++
			continue
		}
		some, err := l.punchAbsent(first, end-first, l.code)
		if err != nil {
			return end, s.fail(l.r, "punch", err)
		}
		if some {
			l.r.reclaim.unsure.Store(true)
			s.markDirty(l)
			return end, nil
		}
		first = end
	}
	return first, nil
}
