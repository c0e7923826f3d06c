// Package eventually lets tests with real processes wait for a result. The time limits are long, to
// catch only processes that hang: the machine may be busy with other tests.
package eventually

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/retry"
)

// Adaptive is the interval for checks that start a process, which costs 25 ms of processor time.
// The pause between them grows to a tenth of the time waited so far.
const Adaptive time.Duration = 0

const (
	minPause = 100 * time.Millisecond
	maxPause = 500 * time.Millisecond

	testTimeout = 8 * time.Minute
)

// Context returns a context that ends with the test, or earlier if something hangs.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// Poll repeats check until it returns nil or an error from Abort. If ctx ends first, the result
// includes the last error that the end of ctx did not cause.
func Poll(ctx context.Context, interval time.Duration, check func() error) error {
	var last error
	for start := time.Now(); ; {
		err := check()
		if fatal, ok := err.(aborted); ok || err == nil {
			return fatal.error
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		adaptive := min(max(time.Since(start)/10, minPause), maxPause)
		if retry.Sleep(ctx, cmp.Or(interval, adaptive)) != nil {
			return fmt.Errorf("%w after %v: %w", ctx.Err(), time.Since(start).Round(time.Second), last)
		}
	}
}

// Within is Poll with a time limit, which also applies to the context that check receives.
func Within(ctx context.Context, limit, interval time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return Poll(ctx, interval, func() error { return check(ctx) })
}

// Abort makes Poll return err at once, even if it is nil.
func Abort(err error) error { return aborted{err} }

type aborted struct{ error }

// Succeeds repeats do until it returns no error. After the limit the test fails with the last
// error.
func Succeeds(t testing.TB, limit time.Duration, do func() error) {
	t.Helper()
	// The test's own context has ended by the time that its cleanup functions call this.
	if err := Within(context.Background(), limit, Adaptive, func(context.Context) error { return do() }); err != nil {
		t.Fatal(err)
	}
}

// Stater is a cluster that reports its state.
type Stater interface {
	State(context.Context) (views.Status, error)
}

// State asks for a cluster's state until wanted accepts it, and returns it.
func State(t testing.TB, c Stater, limit time.Duration, what string, wanted func(views.Status) bool) (state views.Status) {
	t.Helper()
	ctx := Context(t)
	Succeeds(t, limit, func() (err error) {
		if state, err = c.State(ctx); err == nil && !wanted(state) {
			err = fmt.Errorf("%s: %+v", what, state)
		}
		return err
	})
	return state
}
