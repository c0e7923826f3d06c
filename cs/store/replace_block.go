package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

var (
	errMergePending = errors.New("a deleted snapshot is being merged")
	errPacked       = errors.New("the chunk is being unpacked; try again later")
)

// Replacement is the new content of one block.
type Replacement struct {
	Block uint32
	Code  uint32
	Data  []byte // if the code is a checksum
	// If decides from what the block reads as now. No request can use the replica meanwhile.
	If func(code uint32, data []byte) bool
}

// ReplaceBlock implements Engine.
func (s *Store) ReplaceBlock(id chunk.ID, a storeapi.Access, with Replacement) error {
	in := intent{layer: a.Layer, first: with.Block, codes: []uint32{with.Code}, data: with.Data}
	return s.replaceIf(id, a, in, func(codes []uint32, data []byte) (bool, error) { return with.If(codes[0], data), nil })
}

// replaceIf writes blocks into any layer, if wanted agrees to what they read as now.
func (s *Store) replaceIf(id chunk.ID, a storeapi.Access, in intent, wanted func(codes []uint32, data []byte) (bool, error)) error {
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	p, err := blocksOf(id, min(in.first, chunk.MaxBlocks)*chunk.BlockSize, in.codes, in.data)
	if err != nil {
		return chunkError(id, err)
	}
	room, err := s.reserve(roomForCodes(in.codes))
	if err != nil {
		return chunkError(id, err)
	}
	defer s.release(room)
	s.intents <- struct{}{}
	defer func() { <-s.intents }()
	l, err := s.enterLayer(r, a, p, r.admitReplacement)
	if err != nil {
		return chunkError(id, err)
	}
	defer l.sync.running.Unlock()
	defer r.mu.Unlock()
	codes := make([]uint32, len(in.codes))
	data, err := s.readChain(r, r.chain(a.Layer), p, codes, nil, mode{data: true})
	if err != nil {
		return chunkError(id, err)
	}
	agreed, err := wanted(codes, data)
	if agreed {
		err = s.replace(l, in, forData)
	}
	return chunkError(id, err)
}

// enterLayer is enterAlone for a layer that may be frozen. The layers below it are ready too. It
// calls admit with r.mu held.
func (s *Store) enterLayer(r *replica, a storeapi.Access, p span, admit func(storeapi.Access, span) error) (*layer, error) {
	for {
		r.mu.RLock()
		l, err := r.layer(a.Layer), admit(a, p)
		r.mu.RUnlock()
		if err == nil {
			err = s.open(r, 0)
		}
		if err == nil {
			err = s.addLayer(r, a, p, forUpkeep)
		}
		if err == nil {
			err = s.loadLayers(r, func() []*layer { return r.chain(a.Layer) })
		}
		if err != nil {
			return nil, err
		}
		if l == nil {
			continue
		}
		l.sync.running.Lock()
		r.mu.Lock()
		unchanged := admit(a, p) == nil && l == r.layer(a.Layer)
		if unchanged && ready(r.chain(a.Layer)) && r.log.open.Load() {
			r.noteWrite(p)
			return l, nil
		}
		r.mu.Unlock()
		l.sync.running.Unlock()
	}
}

// admitReplacement refuses a replica with layers to merge, because a merge relies on frozen layers
// not changing. The caller holds r.mu.
func (r *replica) admitReplacement(a storeapi.Access, p span) error {
	if err := errors.Join(r.verifiable(), r.check(a, useWrite)); err != nil {
		return err
	}
	if a.Layer == 0 || !p.in(r.blocks) {
		return storeapi.ErrInvalid
	}
	if lower, _ := r.pair(); lower != nil || r.file.goneLayers().Has(a.Layer) {
		return errMergePending
	}
	if r.pack.exists() { // the block could hide one that the pack has in a higher layer
		return errPacked
	}
	if a.Clone {
		r.file.clone.Store(true)
	}
	return nil
}
