package store

// CleanAt implements storeapi.History. Members that are clean at the same version are equal
// (R5open), so a former member has missed no write if its result is not below that of a member
// (R23former). A member keeps the first such version, and a former member the last, only in memory.
func (h replicaHistory) CleanAt() uint64 { return h.r.cleanAt.Load() }

// Disown implements storeapi.History.
func (h replicaHistory) Disown() { h.r.cleanAt.Store(0) }

// trackClean is called before the replica takes a new state, with r.mu held exclusively.
func (r *replica) trackClean(next record) {
	// A replica that was never written may be left from an allocation that was not committed.
	clean := !r.log.open.Load() && r.unverified == Sound && !r.log.unused.Load()
	switch {
	case r.state == 0 || next.state == removing || next.pack.exists() || r.failed.Load():
		r.cleanAt.Store(0)
	case r.state != InSync && next.state == InSync:
		r.cleanAt.Store(0)
	case r.state != InSync || !clean:
	case next.state != InSync:
		r.cleanAt.Store(r.version)
	case next.version != r.version:
		r.cleanAt.CompareAndSwap(0, r.version)
	}
}
