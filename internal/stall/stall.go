// Package stall gives work a deadline for making progress.
//
// The work reports progress through its context, so that the layer that transfers the data can do
// so. It runs in its own goroutine, because a system call on an unresponsive mount cannot be
// interrupted. Work that does not return after its context has ended is abandoned.
package stall

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"pstorage/internal/english"
)

// Grace is how long work may take to return after its context has ended.
const Grace = 30 * time.Second

// Err is the error of work that has missed its deadline, and the cause of its context's end.
var Err = errors.New("no progress")

// After returns Err with the time for which there was no progress.
func After(idle time.Duration) error { return fmt.Errorf("%w for %s", Err, english.Duration(idle)) }

// Work is a function that runs under a deadline.
type Work struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	began  time.Time
	active atomic.Int64 // the time of the last progress, since began

	ended chan struct{} // closed after err is set
	err   error
}

type workKey struct{}

// Start runs a function. The caller must call Wait.
func Start(ctx context.Context, run func(context.Context) error) *Work {
	w := &Work{began: time.Now(), ended: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancelCause(context.WithValue(ctx, workKey{}, w))
	go func() {
		defer close(w.ended)
		w.err = run(w.ctx)
	}()
	return w
}

// Progress restarts the deadline of the work that a context belongs to, if there is any.
func Progress(ctx context.Context) { Allow(ctx, 0) }

// Allow is Progress before a long step that reports none. The deadline starts after the given time,
// or with the next Progress.
func Allow(ctx context.Context, d time.Duration) {
	if w, watched := ctx.Value(workKey{}).(*Work); watched {
		w.active.Store(int64(time.Since(w.began) + d))
	}
}

// Idle returns the time since the last progress.
func (w *Work) Idle() time.Duration { return time.Since(w.began) - time.Duration(w.active.Load()) }

// Ended is closed when the function has returned, which can be long after Wait.
func (w *Work) Ended() <-chan struct{} { return w.ended }

// Wait returns the result of the function. It fails with Err if there is no progress for a time,
// and returns at most Grace after that or after the end of the context.
func (w *Work) Wait(timeout time.Duration) error {
	defer w.cancel(nil)
	for w.ctx.Err() == nil {
		select {
		case <-w.ended:
			return w.err
		case <-w.ctx.Done():
		case <-time.After(min(timeout, timeout-w.Idle())):
			if w.Idle() >= timeout {
				w.cancel(After(timeout))
			}
		}
	}
	cause := context.Cause(w.ctx)
	select {
	case <-w.ended:
		if w.err == nil || !errors.Is(cause, Err) {
			return w.err
		}
	case <-time.After(Grace):
	}
	return cause
}
