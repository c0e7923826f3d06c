package store

import (
	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// replicaHistory implements storeapi.History.
type replicaHistory struct{ r *replica }

// History implements storeapi.Historian.
func (s *Store) History(id chunk.ID) storeapi.History {
	if r := s.lookup(id); r != nil {
		return replicaHistory{r}
	}
	return storeapi.NoHistory{}
}

func (h replicaHistory) Version() uint64 {
	h.r.mu.RLock()
	defer h.r.mu.RUnlock()
	return h.r.version
}

func (h replicaHistory) Clean(version uint64) bool {
	h.r.mu.RLock()
	defer h.r.mu.RUnlock()
	return h.serves(version) && (!h.r.log.open.Load() || h.r.file.left.Has(rules.R7clean))
}

// serves reports whether the replica can be a source at this version. The caller holds r.mu.
func (h replicaHistory) serves(version uint64) bool {
	return h.r.check(storeapi.Access{Version: version, Peer: true}, useRead) == nil
}

func (h replicaHistory) CopiedClean(version uint64) {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	if h.r.rebuild != nil && h.r.version == version {
		h.r.rebuild.cleanSource = true
	}
}

func (h replicaHistory) Base(version uint64) uint64 {
	h.r.mu.RLock()
	defer h.r.mu.RUnlock()
	if h.r.rebuild == nil || h.r.version != version || h.r.pack.exists() {
		return 0
	}
	return h.r.rebuild.base
}

func (h replicaHistory) Unchanged(version, since uint64, off uint32) (parts uint64) {
	const size = regionBlocks * chunk.BlockSize
	h.r.mu.RLock()
	defer h.r.mu.RUnlock()
	if !h.serves(version) {
		return 0
	}
	for i, p := 0, (span{off, size}); i < 64 && p.in(h.r.blocks); i, p.off = i+1, p.off+size {
		if h.r.changes.unchanged(since, p) {
			parts |= 1 << i
		}
	}
	return parts
}

func (h replicaHistory) Forget() {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	h.r.changes, h.r.trustedBase = nil, false
}

// noteWrite records that blocks begin to change, other than by a pull. The caller holds r.mu until
// they have.
func (r *replica) noteWrite(p span) {
	r.log.touch()
	if r.cleanAt.Load() != 0 {
		r.cleanAt.Store(0)
	}
	if r.changes != nil && !r.file.left.Has(rules.R23changed) {
		r.changes.add(p)
	}
	if r.rebuild != nil {
		r.rebuild.clientWrote.Store(true)
	}
}

// isCleanCopy reports whether a rebuilt replica can have no write that another member lacks
// (R7clean). The caller holds the replica's mu exclusively.
func (b *rebuild) isCleanCopy() bool { return b != nil && b.cleanSource && !b.clientWrote.Load() }
