package store

// maxChangeRecords bounds the records of a replica. A drop and an attempt to rebuild take one each.
const maxChangeRecords = 4

// changeRecord has the regions of a replica that were written after it left a version while it was
// clean, up to the next record. Members that are clean at the same version are equal (R5open), so
// one that was dropped then has missed only these writes (R23changed). Records are only in memory.
type changeRecord struct {
	since   uint64
	written regions
	earlier *changeRecord
}

func (c *changeRecord) add(p span) {
	for i, end := p.first()/regionBlocks, p.first()+uint32(p.count()); i*regionBlocks < end; i++ {
		c.written.add(i * regionBlocks)
	}
}

// unchanged reports whether the records reach back to a version, and have no write to the range.
func (c *changeRecord) unchanged(since uint64, p span) bool {
	for ; c != nil && !c.written.overlaps(p); c = c.earlier {
		if c.since == since {
			return true
		}
	}
	return false
}

// extended returns the records with a new one in front.
func (c *changeRecord) extended(since uint64) *changeRecord {
	first := &changeRecord{since: since, earlier: c}
	last := first
	for n := 1; n < maxChangeRecords && last.earlier != nil; n++ {
		last = last.earlier
	}
	last.earlier = nil
	return first
}

// trackChanges is called before the replica takes a new state, with r.mu held exclusively. Packs
// change blocks without writes, so a replica with one keeps no records.
func (r *replica) trackChanges(next record) {
	plain := !next.damaged && !next.pack.exists() && !r.reported.Load()
	clean := !r.log.open.Load() && r.unverified == Sound
	switch {
	case !plain || r.state != InSync || next.state != InSync:
		r.changes = nil
	case next.version != r.version && clean:
		r.changes = r.changes.extended(r.version)
	}
	// The version of a replica that is stale at the start may be that of an aborted rebuild.
	switch {
	case r.state == 0:
		r.trustedBase = plain && next.state == InSync
	case !plain:
		r.trustedBase = false
	case next.state != InSync && next.state != Stale:
		if r.trustedBase && clean && r.rebuild != nil {
			r.rebuild.base = r.version
		}
		r.trustedBase = false
	}
}
