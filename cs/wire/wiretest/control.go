package wiretest

import (
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
)

func (e *Engine) Flush(file, epoch uint64) error {
	e.slow("Flush")
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current(file, epoch)
}

// current checks a file's epoch; mu is held.
func (e *Engine) current(file, epoch uint64) error {
	if e.epochs[file] != epoch {
		return storeapi.ErrStaleEpoch{Have: e.epochs[file]}
	}
	return nil
}

// BeginLayer only checks the epoch. Layers are created when they are written.
func (e *Engine) BeginLayer(file, epoch uint64, _ uint32) error {
	e.slow("BeginLayer")
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current(file, epoch)
}

func (e *Engine) MarkClean(file, epoch uint64, chunks []storeapi.ChunkVersion) error {
	e.slow("MarkClean")
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.current(file, epoch); err != nil {
		return err
	}
	for _, c := range chunks {
		if r := e.chunks[chunk.ID{File: file, Index: c.Index}]; r != nil && r.Version == c.Version {
			r.open = false
		}
	}
	return nil
}

func (e *Engine) Fence(file, epoch uint64) (open []storeapi.ChunkVersion, err error) {
	e.slow("Fence")
	e.mu.Lock()
	defer e.mu.Unlock()
	if epoch < e.epochs[file] {
		return nil, storeapi.ErrStaleEpoch{Have: e.epochs[file]}
	}
	e.epochs[file] = epoch
	for id, r := range e.chunks {
		if id.File == file && r.open {
			open = append(open, storeapi.ChunkVersion{Index: id.Index, Version: r.Version})
		}
	}
	return open, nil
}

func (e *Engine) BumpVersions(file, epoch uint64, chunks []storeapi.ChunkVersion) error {
	e.slow("BumpVersions")
	e.mu.Lock()
	defer e.mu.Unlock()
	if epoch != 0 {
		if err := e.current(file, epoch); err != nil {
			return err
		}
	}
	for _, c := range chunks {
		id := chunk.ID{File: file, Index: c.Index}
		switch r := e.chunks[id]; {
		case r == nil:
			return fail(id, storeapi.ErrNoChunk)
		case c.Version < r.Version:
			return fail(id, storeapi.ErrStaleVersion{Have: r.Version})
		default:
			r.Version = c.Version
		}
	}
	return nil
}

func (e *Engine) Prepare(chunks []store.Preparation) []error {
	e.slow("Prepare")
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, p := range chunks {
		r := e.chunks[p.ID]
		if r == nil {
			r = &replica{blocks: make(map[uint32][]block)}
			e.chunks[p.ID] = r
		}
		r.Replica = store.Replica{ID: p.ID, Version: p.Version, State: p.State, Blocks: p.Blocks}
		r.layers = p.Layers
		for _, l := range p.Layers {
			if r.blocks[l] == nil {
				r.blocks[l] = make([]block, p.Blocks)
			}
			for i := range r.blocks[l] {
				r.blocks[l][i].fresh = false
			}
		}
		e.epochs[p.ID.File] = max(e.epochs[p.ID.File], p.Epoch)
	}
	return make([]error, len(chunks))
}

func (e *Engine) Pull(id chunk.ID, version uint64, layer, _, off uint32, codes []uint32, data []byte) (int, error) {
	e.slow("Pull")
	e.mu.Lock()
	defer e.mu.Unlock()
	r, err := e.syncing(id, version)
	if err != nil {
		return 0, err
	}
	return r.store(id, layer, off, codes, data, func(b *block) bool { return !b.fresh })
}

// MarkGone, MarkDiscarded, MarkUnlisted, Gone, Unmerged and Merge do nothing: this engine keeps all
// layers.
func (e *Engine) MarkGone(uint64, uint32, uint32) error { return nil }

func (e *Engine) MarkDiscarded(uint64, uint32) error { return nil }

func (e *Engine) MarkUnlisted(uint64, []uint32) error { return nil }

func (e *Engine) Gone(uint64) store.LayerSet { return nil }

func (e *Engine) Unmerged(uint64) ([]chunk.ID, int) { return nil, 0 }

func (e *Engine) Merge(chunk.ID, func(int) error) error { return nil }

// Reclaimable and Reclaim do nothing: discards leave no space to reclaim.
func (e *Engine) Reclaimable() []chunk.ID { return nil }

func (e *Engine) Reclaim(chunk.ID, func(int) error) error { return nil }

func (e *Engine) syncing(id chunk.ID, version uint64) (*replica, error) {
	r := e.chunks[id]
	switch {
	case r == nil:
		return nil, fail(id, storeapi.ErrNoChunk)
	case r.Version != version:
		return nil, fail(id, storeapi.ErrStaleVersion{Have: r.Version})
	case r.State != store.Syncing:
		return nil, fail(id, storeapi.ErrStaleReplica)
	}
	return r, nil
}

// SyncReplica ends a pull.
func (e *Engine) SyncReplica(id chunk.ID, version uint64) error {
	e.slow("SyncReplica")
	e.mu.Lock()
	defer e.mu.Unlock()
	_, err := e.syncing(id, version)
	return err
}

func (e *Engine) Promote(id chunk.ID, version uint64) error {
	e.slow("Promote")
	e.mu.Lock()
	defer e.mu.Unlock()
	if r := e.chunks[id]; r != nil && r.Version == version && r.State == store.InSync {
		return nil
	}
	r, err := e.syncing(id, version)
	if err == nil {
		r.State = store.InSync
	}
	return err
}

func (e *Engine) Demote(ids []chunk.ID) error {
	e.slow("Demote")
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range ids {
		if r := e.chunks[id]; r != nil {
			r.State = store.Stale
		}
	}
	return nil
}

func (e *Engine) ClearUnverified(id chunk.ID, version uint64, _ uint32, _ bool, other store.Other) error {
	e.slow("ClearUnverified")
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.chunks[id]
	if r == nil {
		return fail(id, storeapi.ErrNoChunk)
	}
	for layer, blocks := range r.blocks {
		for i := range blocks {
			n, b := uint32(i), &blocks[i]
			if !chunk.HasData(b.code) || chunk.BlockSum(id, n, b.data) == b.code {
				continue
			}
			switch a := other(layer, n); a.Kind {
			case store.Copy:
				b.data = a.Data
			case store.Silent:
				return fail(id, store.ErrNoAnswer)
			}
			b.code = chunk.BlockSum(id, n, b.data)
		}
	}
	r.Version, r.State, r.Unverified = version, store.InSync, store.Sound
	return nil
}

func (e *Engine) Remove(ids []chunk.ID) error {
	e.slow("Remove")
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range ids {
		delete(e.chunks, id)
	}
	return nil
}

func (e *Engine) Inventory(yield func(store.Replica) bool) {
	e.mu.Lock()
	var all []store.Replica
	for _, r := range e.chunks {
		all = append(all, r.Replica)
	}
	e.mu.Unlock()
	for _, r := range all {
		if !yield(r) {
			return
		}
	}
}

func (e *Engine) Space() (total, free, used uint64) { return 1 << 40, 1 << 39, 0 }

func (e *Engine) Close() error { return nil }

// Damage flips a bit of a stored block and makes the replica unverified, or only flips it.
func (e *Engine) Damage(id chunk.ID, layer, n uint32, s store.UnverifiedCause) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.chunks[id]
	r.blocks[layer][n].data[0] ^= 1
	r.Unverified = s
}

// Replica returns the inventory's entry of a chunk.
func (e *Engine) Replica(id chunk.ID) (store.Replica, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r := e.chunks[id]; r != nil {
		return r.Replica, true
	}
	return store.Replica{}, false
}
