package store

import (
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// # Catching up
//
// An unverified member has every flushed write, so it stays a copy of its chunk while it is made
// equal to a sound member (R6keep). CatchUp replaces the blocks that differ, and FinishCatchUp
// makes the replica sound. Unlike a rebuild, that never leaves a state from which the replica could
// not become the source: each block is the replica's own or the sound member's, as after an
// unflushed write.

var (
	errVerified  = errors.New("the replica is verified already, and may have newer writes")
	errBelowPack = errors.New("a block differs below the top layer of the replica's pack")
)

// catchUps has the operations of a catch-up. Store embeds it.
type catchUps struct{ s *Store }

// checkCatchUp is check for Access.CatchUp.
func (r *replica) checkCatchUp(a storeapi.Access) error {
	switch {
	case r.state != InSync:
		return storeapi.ErrStaleReplica
	case r.unverified == Sound:
		return errVerified
	case a.Version != r.version:
		return storeapi.ErrStaleVersion{Have: r.version}
	}
	return nil
}

// CatchUp stores at most MaxAtomic blocks of a sound member in a layer of an unverified one. codes
// and data are as in Pull. After a crash, the replica has all of these blocks or none, because they
// may belong to an atomic write.
func (c catchUps) CatchUp(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) error {
	s := c.s
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	p, err := blocksOf(id, off, codes, data)
	if err == nil && (!a.CatchUp || len(codes) == 0 || len(codes) > MaxAtomic) {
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
	return chunkError(id, c.apply(r, a, p, intent{layer: a.Layer, first: p.first(), codes: codes, data: data}))
}

func (c catchUps) apply(r *replica, a storeapi.Access, p span, in intent) error {
	s := c.s
	l, err := s.enterLayer(r, a, p, r.admitCatchUp)
	if err != nil {
		return err
	}
	defer l.sync.running.Unlock()
	defer r.mu.Unlock()
	if r.wouldHidePack(a, p) {
		return errBelowPack
	}
	for _, lower := range r.exposedBy(l.num, in.codes) {
		if err := s.dropMoved(lower, in); err != nil {
			return err
		}
	}
	switch { // a single block needs no intent: if it is torn, it is repaired like any other
	case len(in.codes) > 1:
		return s.replace(l, in, forUpkeep)
	case chunk.HasData(in.codes[0]):
		return s.storeFor(forUpkeep, l, in.first, in.data, in.codes)
	}
	return s.storeEmpty(l, in.first, 1, in.codes[0])
}

// admitCatchUp checks the access and the bounds of a catch-up. The caller holds r.mu.
func (r *replica) admitCatchUp(a storeapi.Access, p span) error {
	if err := r.check(a, useWrite); err != nil {
		return err
	}
	if a.Layer == 0 || !p.in(r.blocks) {
		return storeapi.ErrInvalid
	}
	return r.file.merged(a, true)
}

// wouldHidePack reports whether a new block in a layer could hide one that the replica's pack has
// in a higher layer. The caller holds r.mu.
func (r *replica) wouldHidePack(a storeapi.Access, p span) bool {
	return a.Layer < r.pack.top && r.needsPack(a, r.seen(a, true), p)
}

// FinishCatchUp makes a replica sound, durably, after it was compared with a sound member. It fails
// rather than guess the content of a block. unflushed and member are as in ClearUnverified.
func (c catchUps) FinishCatchUp(id chunk.ID, version uint64, unflushed uint32, member Other) error {
	s := c.s
	a := storeapi.Access{Version: version, Peer: true, CatchUp: true}
	r, err := s.admit(id, a)
	if err != nil {
		return err
	}
	r.mu.RLock()
	err = r.check(a, useWrite)
	r.mu.RUnlock()
	if err == nil {
		err = s.syncPromised(r.dirtyLayers()) // the clearing reads the tables from the files
	}
	if err != nil {
		return chunkError(id, err)
	}
	return s.Clear(id, Clearing{Version: version, Unflushed: unflushed, ProvenOnly: true, Member: member})
}
