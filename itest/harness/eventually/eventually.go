// Package eventually lets tests with real processes wait for a result. The time limits are long, to
// catch only processes that hang: the machine may be busy with other tests.
package eventually

import (
	"context"
	"fmt"
	"testing"
	"time"

	"pstorage/admin/views"
)

const (
	// Most attempts start a process, which costs 25 ms of processor time. So the pause between them
	// grows to a tenth of the time waited so far.
	minPause = 100 * time.Millisecond
	maxPause = 500 * time.Millisecond

	testTimeout = 4 * time.Minute
)

// Context returns a context that ends with the test, or earlier if something hangs.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// Succeeds repeats do until it returns no error. After the limit the test fails with the last
// error.
func Succeeds(t testing.TB, limit time.Duration, do func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(min(max(time.Since(start)/10, minPause), maxPause)) {
		err := do()
		if err == nil {
			return
		}
		if time.Since(start) > limit {
			t.Fatalf("not within %v: %v", limit, err)
		}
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
