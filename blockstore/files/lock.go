package files

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"
)

// rwLock is a fair reader/writer lock that may be held during calls to the cluster. Unlike with
// sync.RWMutex, a caller can stop waiting, and virtual time passes while it waits.
type rwLock struct{ s *semaphore.Weighted }

const exclusive = math.MaxInt32

func newRWLock() rwLock { return rwLock{semaphore.NewWeighted(exclusive)} }

// acquire asks for ctx.Done only if it has to wait: that costs a goroutine in a mount.
func (l rwLock) acquire(ctx context.Context, weight int64) error {
	if l.s.TryAcquire(weight) {
		return nil
	}
	return l.s.Acquire(ctx, weight)
}

func (l rwLock) LockContext(ctx context.Context) error  { return l.acquire(ctx, exclusive) }
func (l rwLock) RLockContext(ctx context.Context) error { return l.acquire(ctx, 1) }

func (l rwLock) Lock()         { _ = l.LockContext(context.Background()) }
func (l rwLock) RLock()        { _ = l.RLockContext(context.Background()) }
func (l rwLock) TryLock() bool { return l.s.TryAcquire(exclusive) }
func (l rwLock) Unlock()       { l.s.Release(exclusive) }
func (l rwLock) RUnlock()      { l.s.Release(1) }
