package store

import (
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// beginBatch is how many replicas get a new layer together. Other durable changes of one of them
// wait until all have it.
const beginBatch = 64

// BeginLayer implements Engine.
func (s *Store) BeginLayer(file, epoch uint64, layer uint32) error {
	f, err := s.fenced(file, epoch)
	if err != nil {
		return err
	}
	var open []chunk.ID
	for _, r := range f.all() {
		if r.log.open.Load() {
			open = append(open, r.id)
		}
	}
	for ids := range slices.Chunk(open, beginBatch) {
		if err := s.beginLayers(ids, storeapi.Access{Epoch: epoch, Layer: layer}); err != nil {
			return chunkError(chunk.ID{File: file}, err)
		}
	}
	return nil
}

func (s *Store) beginLayers(ids []chunk.ID, a storeapi.Access) error {
	if s.closed.Load() {
		return storeapi.ErrClosed
	}
	held := s.locked(ids, false)
	defer unlock(held)
	var rs []*replica
	for _, r := range held {
		if r.mayBegin(a) {
			rs = append(rs, r)
		}
	}
	if len(rs) == 0 {
		return nil
	}
	return s.makeLayers(rs, a.Layer, forDiscard)
}

// mayBegin tells whether the replica should get this layer ahead of a snapshot. The layer must come
// after all others, and be likely to be written, which it is not if the last one was not. The
// caller holds r.ctl.
func (r *replica) mayBegin(a storeapi.Access) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	top := r.top()
	a.Version = r.version
	return top != nil && top.num < a.Layer && !(top.table.complete() && top.blank.Load()) && r.admitWrite(a, span{}) == nil && r.mayAdd(a.Layer) == nil
}
