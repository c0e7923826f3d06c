package blockstore

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// readLimitsInterval is how often a snapshot that is being read asks for its limits.
	readLimitsInterval = 5 * time.Second
	// readBudgetAge is after how long without reads a budget is dropped. It is full again by then.
	readBudgetAge = time.Hour
)

// readBudgets has one budget for all snapshots of a volume, so that more snapshots allow no more
// reads.
type readBudgets struct {
	mu       sync.Mutex
	byVolume map[uint64]*limits
}

// take charges a read, or returns how long it has to wait.
func (b *readBudgets) take(of *metapb.ReadLimits, bytes int, now int64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	budget := b.byVolume[of.Volume]
	if budget == nil {
		if b.byVolume == nil {
			b.byVolume = map[uint64]*limits{}
		}
		maps.DeleteFunc(b.byVolume, func(_ uint64, l *limits) bool { return now-l.at > int64(readBudgetAge) })
		budget = &limits{}
		b.byVolume[of.Volume] = budget
	}
	budget.configure(of.Attributes, now)
	delay := budget.delay()
	if delay == 0 {
		budget.charge(bytes)
	}
	return delay
}

// snapshotThrottle delays the reads of one snapshot.
type snapshotThrottle struct {
	on      atomic.Bool
	limits  atomic.Pointer[metapb.ReadLimits] // nil: none
	fetched atomic.Int64                      // when they were last requested, on the client's clock
	turn    chanmutex.Mutex                   // held by the read that is next
}

// EnforceLimits subjects the reads of a tenant's snapshot to the I/O limits of its volume. Front
// ends call it, but backups and exports do not.
func (s *Snapshot) EnforceLimits() {
	s.throttle.fetched.Store(s.c.now())
	s.throttle.on.Store(true)
}

// awaitTurn returns when the limits allow a read, its submitter is in a hurry, or the snapshot is
// closed. It fails if the read would have to wait, and its client has given it up.
func (s *Snapshot) awaitTurn(r *block.Request) error {
	t := &s.throttle
	if !t.on.Load() {
		return nil
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	for delay := s.readDelay(r); delay > 0; delay = s.readDelay(r) {
		switch hurried := block.Hurried(r); {
		case hurried && block.Unwanted(r):
			return s.named(block.ErrAbandoned)
		case hurried, retry.Sleep(s.ctx, min(max(delay, minThrottleSleep), hurryInterval)) != nil:
			return nil
		}
	}
	return nil
}

// readDelay charges a read, or returns how long it has to wait.
func (s *Snapshot) readDelay(r *block.Request) time.Duration {
	t, now := &s.throttle, s.c.now()
	if now-t.fetched.Load() >= int64(readLimitsInterval) {
		t.fetched.Store(now)
		go s.fetchLimits() // reads must not depend on the leader
	}
	limits := t.limits.Load()
	if limits == nil {
		return 0
	}
	return s.c.readBudgets.take(limits, len(r.Data), now)
}

func (s *Snapshot) fetchLimits() {
	ctx, cancel := context.WithTimeout(s.ctx, readLimitsInterval)
	defer cancel()
	if rep, err := s.c.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: s.id, ReadsParent: true}); err == nil {
		s.throttle.limits.Store(rep.Limits)
	}
}
