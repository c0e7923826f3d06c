package target

import (
	"sync/atomic"

	"pstorage/blockstore/block"
)

// reserveLoan lets a limited amount of writes use the reserve of full disks.
type reserveLoan struct{ left atomic.Int64 }

// mark flags the writes that the loan covers.
func (l *reserveLoan) mark(batch []*block.Request) {
	if l.left.Load() <= 0 {
		return
	}
	for _, r := range batch {
		// A repeated request has been counted before.
		if r.Op == block.Write && r.Flags&block.UsesReserve == 0 && l.left.Add(-r.Length) >= 0 {
			r.Flags |= block.UsesReserve
		}
	}
}

// LendReserve lets the next bytes that are written to an open volume use the reserve of full disks,
// as discards do. It replaces an earlier loan, so 0 ends one.
func (v *Volumes) LendReserve(name string, bytes int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.shared[v.keyOf(name)]; e != nil {
		e.loan.left.Store(bytes)
	}
}
