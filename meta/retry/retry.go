// Package retry has the delays of loops that retry or poll: exponential backoff, a sleep that can
// be interrupted, and a periodic loop. All work in virtual time (testing/synctest).
package retry

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// NewBackoff returns delays that start at first and double up to limit. They have no jitter, which
// would come from a source that the simulator cannot seed.
func NewBackoff(first, limit time.Duration) *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{InitialInterval: first, Multiplier: 2, MaxInterval: limit}
}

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
