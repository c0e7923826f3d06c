package iscsi

import (
	"slices"
	"sync"
	"sync/atomic"
)

// guaranteed is how much memory a session may always use, so that no other session can starve it.
const guaranteed = 1 << 20

// budget is the memory that all sessions share, beyond what each is guaranteed. A unit gets no more
// of it than it leaves for the others, so that some is left however many units hang: one that hangs
// can take half, the next a quarter.
type budget struct {
	mu      sync.Mutex
	free    int64
	waiting []*session
}

// unitShare is what sessions hold of the budget for one unit. Guarded by budget.mu.
type unitShare struct {
	taken   int64
	waiting []*session // until the unit's tasks free memory
}

// grant is the answer to a request for memory.
type grant int

const (
	granted       grant = iota
	noMemory            // later tasks have to wait as well
	unitOverShare       // only later tasks of the same unit have to wait
)

// take takes n bytes, of which own count for the unit. If it fails, it wakes the session when there
// may be memory.
func (b *budget) take(n, own int64, u *unitShare, s *session) grant {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case own > 0 && u.taken > 0 && u.taken+own > b.free-n:
		if !slices.Contains(u.waiting, s) {
			u.waiting = append(u.waiting, s)
		}
		return unitOverShare
	case n > b.free:
		b.waiting = append(b.waiting, s)
		return noMemory
	}
	b.free -= n
	u.taken += own
	return granted
}

// force takes the bytes even if that many are not free, unless the unit has twice its share.
func (b *budget) force(n, own int64, u *unitShare) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if own > 0 && u.taken > 0 && u.taken+own > 2*(b.free-n) {
		return false
	}
	b.free -= n
	u.taken += own
	return true
}

func (b *budget) give(n, own int64, u *unitShare) {
	b.mu.Lock()
	b.free += n
	woken := b.waiting
	b.waiting = nil
	if own > 0 {
		u.taken -= own
		woken = append(woken, u.waiting...)
		u.waiting = nil
	}
	b.mu.Unlock()
	for _, s := range woken {
		s.wake()
	}
}

// beyond returns the part of held that exceeds the guaranteed memory.
func beyond(held int64) int64 { return max(0, held-guaranteed) }

// guaranteedOverflow is how much of the overflow a session may always use.
const guaranteedOverflow = ourFirstBurst

// overflow is memory that all sessions share in addition to the budget, for data that has no other
// place: the first data of a command that waits for its buffer, and answers that the initiator has
// not read.
type overflow struct{ free atomic.Int64 }

func (a *overflow) take(n int64) bool {
	if a.free.Add(-n) >= 0 {
		return true
	}
	a.free.Add(n)
	return false
}

// chargeOverflow takes n bytes of the overflow, beyond the session's guaranteed part. It returns
// false if there is no room. Called with mu held.
func (s *session) chargeOverflow(n int64) bool {
	if more := max(0, s.overflowHeld+n-guaranteedOverflow) - max(0, s.overflowHeld-guaranteedOverflow); more > 0 && !s.srv.overflow.take(more) {
		return false
	}
	s.overflowHeld += n
	return true
}

// releaseOverflow returns n bytes to the overflow. Called with mu held.
func (s *session) releaseOverflow(n int64) {
	s.srv.overflow.free.Add(max(0, s.overflowHeld-guaranteedOverflow) - max(0, s.overflowHeld-n-guaranteedOverflow))
	s.overflowHeld -= n
}
