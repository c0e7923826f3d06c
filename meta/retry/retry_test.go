package retry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesWithoutJitter(t *testing.T) {
	b := NewBackoff(10, 50)
	for range 2 {
		for _, want := range []time.Duration{10, 20, 40, 50, 50} {
			if got := b.NextBackOff(); got != want {
				t.Fatalf("delay %v, want %v", got, want)
			}
		}
		b.Reset()
	}
}

func TestSleepEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		first, second := Sleep(ctx, 2*time.Second), Sleep(ctx, 2*time.Second)
		if took := time.Since(start); first != nil || !errors.Is(second, context.DeadlineExceeded) || took != 3*time.Second {
			t.Errorf("%v, then %v, after %v", first, second, took)
		}
	})
}
