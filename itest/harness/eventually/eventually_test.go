package eventually

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollingEndsOnSuccessAbortOrTimeout(t *testing.T) {
	pending, broken := errors.New("pending"), errors.New("broken")
	for name, c := range map[string]struct {
		second  func(context.Context) error // the first check is pending
		want    error
		elapsed time.Duration
	}{
		"success":     {func(context.Context) error { return nil }, nil, time.Second},
		"abort":       {func(context.Context) error { return Abort(broken) }, broken, time.Second},
		"timeout":     {func(context.Context) error { return broken }, broken, time.Minute},
		"interrupted": {func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, pending, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := Within(t.Context(), time.Minute, time.Second, func(ctx context.Context) error {
				if time.Since(start) == 0 {
					return pending
				}
				return c.second(ctx)
			})
			if !errors.Is(err, c.want) || time.Since(start) != c.elapsed {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, time.Since(start), c.want, c.elapsed)
			}
		})
	}
}
