package cs

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"pstorage/internal/retry"
)

// limiter limits the rate of copying; the zero value does not limit. All rebuilds of a server share
// one. Unlike with a plain rate.Limiter, a request may exceed the burst: the next one pays for it.
type limiter struct {
	mu     sync.Mutex
	rate   uint64 // bytes per second
	burst  int    // bytes that may be moved at once after a pause
	bucket *rate.Limiter
}

// set changes the rate from now on.
func (l *limiter) set(rate uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rate = rate
}

// wait waits until n more bytes may be moved.
func (l *limiter) wait(ctx context.Context, n int) error { return awaitTurn(ctx, l.reserve(n)) }

// reserve returns how long to wait before moving n more bytes, and counts them.
func (l *limiter) reserve(n int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate == 0 {
		return 0
	}
	if l.bucket == nil {
		l.bucket = rate.NewLimiter(rate.Limit(l.rate), l.burst)
	}
	now := time.Now()
	l.bucket.SetLimitAt(now, rate.Limit(l.rate))
	debt := l.bucket.ReserveN(now, 0).DelayFrom(now)
	l.bucket.SetBurstAt(now, l.burst+n) // ReserveN refuses more than the burst
	l.bucket.ReserveN(now, n)
	l.bucket.SetBurstAt(now, l.burst)
	return debt
}

// awaitTurn is retry.Sleep for the copy path: it needs no timer if d is 0, and returns why ctx
// ended.
func awaitTurn(ctx context.Context, d time.Duration) error {
	if d > 0 && retry.Sleep(ctx, d) != nil {
		return context.Cause(ctx)
	}
	return ctx.Err()
}
