package target

import (
	"context"
	"time"

	"pstorage/internal/retry"
)

const (
	// busyInterval is how often WhileBusy checks again.
	busyInterval = 250 * time.Millisecond
	// maxBusy limits WhileBusy.
	maxBusy = 2 * time.Minute
)

// WhileBusy returns a context that ends after a timeout, unless busy reports then that slow disks
// are making progress. In that case the timeout begins again when they have finished, up to two
// minutes in all. busy may be nil.
func WhileBusy(ctx context.Context, timeout time.Duration, busy func() bool) (context.Context, context.CancelFunc) {
	if busy == nil {
		return context.WithTimeout(ctx, timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, maxBusy)
	go func() {
		defer cancel()
		for wait := timeout; ; {
			if !retry.Wait(ctx.Done(), wait) {
				return
			}
			switch {
			case busy():
				wait = busyInterval
			case wait == timeout:
				return
			default:
				wait = timeout
			}
		}
	}()
	return ctx, cancel
}
