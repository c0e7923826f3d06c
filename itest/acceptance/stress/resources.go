package stress

import (
	"context"
	"fmt"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// By how much a process's resources may exceed those before the trial. That is enough for its
// timers and caches. A leak in each of thousands of cycles would be far more.
const (
	moreGoroutines = 20
	moreFiles      = 10
	moreHeap       = 8 << 20
	// moreResident is for resident memory: Go's runtime returns freed memory to the kernel only
	// slowly.
	moreResident = 64 << 20
	// steadyTimeout bounds the wait for the resources to go down: the target gives up a silent session
	// after a minute.
	steadyTimeout = 2 * time.Minute
)

// excess names the resources above their limits; empty: none. It ignores the resident memory of a
// program with the race detector, which keeps records of every goroutine and stack.
func (p Program) excess(before, after cluster.Resources) string {
	switch {
	case after.Goroutines > before.Goroutines+moreGoroutines:
		return "goroutines"
	case after.Files > before.Files+moreFiles:
		return "files"
	case after.Heap > before.Heap+moreHeap:
		return "heap"
	case !p.Raced && after.Resident > before.Resident+moreResident:
		return "resident memory"
	}
	return ""
}

// Stable waits until the process uses the same resources as a second before.
func (l *Lab) Stable(ctx context.Context) (now cluster.Resources, err error) {
	for limit := time.Now().Add(steadyTimeout); ; {
		last := now
		if now, err = l.Resources(ctx); err != nil {
			return now, err
		}
		if same(last, now) || time.Now().After(limit) {
			return now, nil
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return now, err
		}
	}
}

func same(a, b cluster.Resources) bool {
	return a.Goroutines == b.Goroutines && a.Files == b.Files && max(a.Heap, b.Heap)-min(a.Heap, b.Heap) < moreHeap/8
}

// AwaitSteady waits until the process uses no more resources than before. It fails if that takes
// too long.
func (l *Lab) AwaitSteady(ctx context.Context, before cluster.Resources) (now cluster.Resources, err error) {
	err = eventually.Within(ctx, steadyTimeout, time.Second, func(context.Context) (err error) {
		if now, err = l.Resources(ctx); err != nil {
			return eventually.Abort(err)
		}
		if what := l.program.excess(before, now); what != "" {
			return fmt.Errorf("%s did not come back: %v before, %v after", what, before, now)
		}
		return nil
	})
	return now, err
}
