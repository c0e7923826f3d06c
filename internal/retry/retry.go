// Package retry has the delays of loops that retry or poll: exponential backoff, a sleep that can
// be interrupted, and a periodic loop. All work in virtual time (testing/synctest).
package retry

import (
	"context"
	"time"
)

// NextDelay returns the delay that follows previous, which is 0 before the first failure. Delays
// start at first and double up to limit. They have no jitter.
func NextDelay(previous, first, limit time.Duration) time.Duration {
	return min(max(2*previous, first), limit)
}

// Delay returns first, doubled n times but at most limit.
func Delay(n int, first, limit time.Duration) time.Duration {
	delay := min(first, limit)
	for ; n > 0 && delay < limit; n-- {
		delay = NextDelay(delay, first, limit)
	}
	return delay
}

// Backoff remembers the previous delay of a loop.
type Backoff struct{ previous, first, limit time.Duration }

// NewBackoff returns delays that start at first and double up to limit.
func NewBackoff(first, limit time.Duration) *Backoff { return &Backoff{first: first, limit: limit} }

// NextBackOff returns the next delay.
func (b *Backoff) NextBackOff() time.Duration {
	b.previous = NextDelay(b.previous, b.first, b.limit)
	return b.previous
}

// Reset starts again with the first delay.
func (b *Backoff) Reset() { b.previous = 0 }

// Sleep waits for d or until ctx ends, and returns ctx.Err().
func Sleep(ctx context.Context, d time.Duration) error {
	Wait(ctx.Done(), d)
	return ctx.Err()
}

// Wait is Sleep for a stop channel. It returns false if stop ended the wait.
func Wait(stop <-chan struct{}, d time.Duration) bool {
	select {
	case <-stop:
		return false
	case <-time.After(d):
		return true
	}
}

// Every calls f after each interval and after each Wake of wake, until stop is closed. wake may be
// nil.
func Every(stop <-chan struct{}, interval time.Duration, wake <-chan struct{}, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-wake:
		case <-tick.C:
		}
		f()
	}
}

// Wake signals the loop that receives from c, without blocking. c needs a buffer of one, so that a
// signal is kept while the loop is busy; further signals merge with it.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
