package retry

import (
	"context"
	"errors"
	"slices"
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

func TestDelayStopsAtItsLimit(t *testing.T) {
	for n, want := range map[int]time.Duration{-1: 10, 0: 10, 2: 40, 3: 50, 1 << 30: 50} {
		if got := Delay(n, 10, 50); got != want {
			t.Errorf("Delay(%d) = %v, want %v", n, got, want)
		}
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

func TestEveryRunsOnTicksAndMergedWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		wake := make(chan struct{}, 1)
		Wake(wake)
		Wake(wake)
		start := time.Now()
		var calls []time.Duration
		Every(ctx.Done(), 2*time.Second, wake, func() { calls = append(calls, time.Since(start)) })
		if want := []time.Duration{0, 2 * time.Second, 4 * time.Second}; !slices.Equal(calls, want) {
			t.Errorf("calls at %v, want %v", calls, want)
		}
	})
}
