package blockstore

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxRetriedWait is how long a write with block.RetriesNoSpace waits for space in each attempt. It
	// bridges a brief shortage, and ends well before the kernel's NBD client drops the connection.
	maxRetriedWait = 5 * time.Second
	// retriedLifetime is how long a refused write counts as waiting. The kernel's NBD client repeats
	// it after 15 s.
	retriedLifetime = 20 * time.Second
	// maxRetried bounds the writes that are tracked for a volume.
	maxRetried = 4096
)

// retriedWrites tracks the writes that have failed for lack of space, and that their submitters
// will repeat (block.RetriesNoSpace). They still wait from the user's point of view, so they are
// reported like those that wait in the volume.
type retriedWrites struct {
	size atomic.Int32 // of refusedAt, so that successful writes need no lock

	mu        sync.Mutex
	refusedAt map[int64]int64 // by the offset of the write
}

func (w *retriedWrites) refused(offset, now int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refusedAt == nil {
		w.refusedAt = map[int64]int64{}
	}
	if len(w.refusedAt) < maxRetried {
		w.refusedAt[offset] = now
	}
	w.size.Store(int32(len(w.refusedAt)))
}

func (w *retriedWrites) succeeded(offset int64) {
	if w.size.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.refusedAt, offset)
	w.size.Store(int32(len(w.refusedAt)))
}

// count forgets the writes that were not repeated in time, and returns how many are left.
func (w *retriedWrites) count(now int64) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.refusedAt, func(_, at int64) bool { return now-at > int64(retriedLifetime) })
	w.size.Store(int32(len(w.refusedAt)))
	return len(w.refusedAt)
}
