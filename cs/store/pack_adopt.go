package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// ErrUnsealed means that a replica is being written, or has changed since it was sealed.
var ErrUnsealed = errors.New("the replica is in use, or has changed since it was sealed")

// Packing changes which pack a replica has (docs/internals/packs.md). None of its methods changes
// what the replica reads as, or makes a write wait for more than a transaction.
type Packing struct{ s *Store }

// Packing returns the store's operations on packs.
func (s *Store) Packing() Packing { return Packing{s} }

// seal records the state of a replica from which a pack is made. Every change enters the activity
// log first, or raises the version, so it needs to know nothing of the seal.
type seal struct {
	pack, version, entries uint64
	top                    uint32
}

// PackState is what decides whether a replica is packed.
type PackState struct {
	Pack    pack.Identity // zero: none
	Blocks  uint32
	Clean   bool   // it is not in the activity log
	Empty   bool   // it has no layer of its own
	Changes uint64 // stays the same while a clean replica of one version does
}

// lock returns a verified replica in sync at a version, with ctl held.
func (p Packing) lock(id chunk.ID, version uint64) (*replica, error) {
	if p.s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	r := p.s.lockOne(id, false)
	if r == nil {
		return nil, chunkError(id, storeapi.ErrNoChunk)
	}
	err := r.verifiable()
	if err == nil && r.version != version {
		err = storeapi.ErrStaleVersion{Have: r.version}
	}
	if err != nil {
		r.ctl.Unlock()
		return nil, chunkError(id, err)
	}
	return r, nil
}

// packState is called with r.ctl held.
func (r *replica) packState() PackState {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return PackState{Pack: r.pack.identity(r.id), Blocks: r.blocks, Clean: !r.log.open.Load() && r.log.adding == nil,
		Empty: len(r.layers) == 0, Changes: r.log.entries.Load()}
}

// State returns the state of a replica.
func (p Packing) State(id chunk.ID, version uint64) (PackState, error) {
	r, err := p.lock(id, version)
	if err != nil {
		return PackState{}, err
	}
	defer r.ctl.Unlock()
	return r.packState(), nil
}

// Unseal cancels the seal of a replica, and returns its state. Until it is sealed again, it adopts
// no pack, however late an order arrives (PackUnseal).
func (p Packing) Unseal(id chunk.ID, version uint64) (PackState, error) {
	r, err := p.lock(id, version)
	if err != nil {
		return PackState{}, err
	}
	defer r.ctl.Unlock()
	if !p.s.options.LeftOut.Has(rules.PackUnseal) {
		r.seal = nil
	}
	return r.packState(), nil
}

// Seal makes a clean replica remember that it has not changed, for a pack with layers up to top.
func (p Packing) Seal(id chunk.ID, version, packID uint64, top uint32) error {
	r, err := p.lock(id, version)
	if err != nil {
		return err
	}
	defer r.ctl.Unlock()
	state, left := r.packState(), p.s.options.LeftOut
	if !state.Clean && !left.Has(rules.PackClean) {
		return chunkError(id, ErrUnsealed)
	}
	if err := p.checkBlankAbove(r, top); err != nil && !left.Has(rules.PackLayers) {
		return chunkError(id, err)
	}
	r.seal = &seal{packID, version, state.Changes, top}
	return nil
}

// checkBlankAbove fails if a layer above top has a block. The caller holds r.ctl.
func (p Packing) checkBlankAbove(r *replica, top uint32) error {
	if r.pack.top > top {
		return fmt.Errorf("%w: its pack has layer %d", ErrUnsealed, r.pack.top)
	}
	for _, l := range r.above(top) {
		codes := make([]uint32, r.blocks)
		a := storeapi.Access{Version: r.version, Layer: l.num, Peer: true, Own: true}
		if _, err := p.s.read(r.id, a, r.whole(), codes, nil, mode{alone: true}); err != nil {
			return err
		}
		if slices.Max(codes) != chunk.Absent {
			return fmt.Errorf("%w: layer %d is new", ErrUnsealed, l.num)
		}
	}
	return nil
}

// sealedFor is called with r.ctl held.
func (r *replica) sealedFor(id pack.Identity) bool {
	return r.seal != nil && *r.seal == seal{id.ID, id.Version, r.log.entries.Load(), r.seal.top} || r.file.left.Has(rules.PackSeal)
}

// Sealed returns the state of a replica, and fails unless it is still sealed for a pack.
func (p Packing) Sealed(id pack.Identity) (PackState, error) {
	r, err := p.lock(id.Chunk, id.Version)
	if err != nil {
		return PackState{}, err
	}
	defer r.ctl.Unlock()
	if !r.sealedFor(id) {
		return PackState{}, chunkError(id.Chunk, ErrUnsealed)
	}
	return r.packState(), nil
}

// Adopt replaces all layers of a replica that is still sealed, and its previous pack, by a pack.
// The layers that the pack lacks must be marked as gone.
func (p Packing) Adopt(id pack.Identity) error {
	r, err := p.lock(id.Chunk, id.Version)
	if err != nil {
		return err
	}
	defer r.ctl.Unlock()
	rec, err := p.void(r, id)
	if err == nil {
		err = p.deleteVoid(r, rec)
	}
	return chunkError(id.Chunk, err)
}

// void records that the layers are void, and closes them, while no request uses the replica.
func (p Packing) void(r *replica, id pack.Identity) (record, error) {
	layers := r.layers
	for _, l := range layers {
		l.sync.running.Lock()
		defer l.sync.running.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.sealedFor(id) {
		return record{}, ErrUnsealed
	}
	rec := r.record()
	rec.pack, rec.emptied, rec.since = refOf(id, cmp.Or(r.seal, &seal{}).top), true, p.s.nextRecord()
	if err := p.s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return record{}, p.s.fail(r, "adoption of a pack", err) // the database may have the change, which would void later writes
	}
	for _, l := range layers {
		l.dirty.Store(false)
	}
	if err := p.s.forget(layers); err != nil {
		p.s.logger.Warn("cannot close a file", "chunk", r.id.String(), "error", err)
	}
	r.assign(rec)
	r.layers, r.old, r.seal = nil, 0, nil
	return rec, nil
}

// deleteVoid deletes the files of a record's void layers. The caller has held r.ctl since they
// became void, so no new layer has one of their names.
func (p Packing) deleteVoid(r *replica, void record) error {
	err := p.s.dropFiles(r.id, void.fileNums())
	if err == nil {
		err = p.s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: r.record().encode()})
	}
	if err != nil {
		return p.s.fail(r, "deletion of packed layers", err)
	}
	return nil
}

// finishAdoptions deletes the void layers that a crash has left. It precedes all other recovery,
// and keeps was up to date with the database.
func (p Packing) finishAdoptions(was *saved, db disk.StateDB) error {
	var changes []disk.Change
	for id, rec := range was.replicas {
		if !rec.emptied {
			continue
		}
		if err := p.s.removeFiles(id, rec.fileNums()); err != nil {
			p.s.logger.Warn("cannot delete the files of a packed replica", "chunk", id.String(), "error", err)
		}
		rec.emptied, rec.layers, rec.files, rec.old = false, nil, nil, 0
		was.replicas[id] = rec
		changes = append(changes, disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()})
	}
	if len(changes) == 0 {
		return nil
	}
	return db.Commit(changes)
}

// Share gives the target of a rebuild the pack of its source, or none, before it pulls. top is
// the highest layer of the file.
func (p Packing) Share(id chunk.ID, version uint64, with pack.Identity, top uint32) error {
	r, err := p.s.lockSyncing(id, version)
	if err != nil {
		return chunkError(id, err)
	}
	defer r.ctl.Unlock()
	if r.pack.is(with) || p.s.options.LeftOut.Has(rules.PackPull) {
		return nil
	}
	if !r.pulling() {
		return chunkError(id, storeapi.ErrInvalid)
	}
	return chunkError(id, p.setPack(r, refOf(with, top)))
}

// setPack is called with r.ctl held.
func (p Packing) setPack(r *replica, to packRef) error {
	rec := r.record()
	rec.pack = to
	if err := p.s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	return nil
}
