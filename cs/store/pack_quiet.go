package store

import (
	"time"

	"pstorage/cs/chunk"
	"pstorage/meta/rules"
)

// A holder takes only those chunks out of the activity log that it has written. A replica that was
// rebuilt or moved could stay there, and never be packed. So the leader watches such a replica,
// compares it with the other members, and has it leave the log if no write came meanwhile
// (PackEqual).

// Watch returns a time since which no write has begun on a replica. The result stays the same until
// the next write.
func (p Packing) Watch(id chunk.ID, version uint64) (quiet time.Time, err error) {
	r, err := p.lock(id, version)
	if err != nil {
		return quiet, err
	}
	defer r.ctl.Unlock()
	r.mu.Lock() // waits for the writes in progress
	defer r.mu.Unlock()
	r.log.quiet.CompareAndSwap(0, time.Now().UnixNano())
	return time.Unix(0, r.log.quiet.Load()), nil
}

// Clean syncs a replica and takes it out of the activity log, if no write has begun since Watch
// returned quiet. Its layers up to top must have been found equal to those of all members since.
func (p Packing) Clean(id chunk.ID, version uint64, quiet time.Time, top uint32) error {
	r, err := p.lock(id, version)
	if err != nil {
		return err
	}
	err = p.checkBlankAbove(r, top)
	r.ctl.Unlock()
	if p.s.options.LeftOut.Has(rules.PackSync) {
		for _, l := range r.dirtyLayers() {
			l.dirty.Store(false)
		}
	} else if err == nil {
		err = p.s.syncPromised(r.dirtyLayers())
	}
	if err != nil {
		return chunkError(id, err)
	}
	var leaving *batch
	r.mu.Lock()
	since := r.log.quiet.Load()
	unwritten := since != 0 && since == quiet.UnixNano()
	if (unwritten || p.s.options.LeftOut.Has(rules.PackWatch)) && r.version == version && r.verifiable() == nil {
		leaving = p.s.leaveLog(r)
	}
	r.mu.Unlock()
	if leaving == nil {
		return chunkError(id, ErrUnsealed)
	}
	return chunkError(id, leaving.wait())
}
