package daemon

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheStartTimeoutIsExtendedOnlyWhileTheStartProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var states []string
		began := time.Now()
		end := extendStart(func(s string) { states = append(states, s) }, "loading", func() int64 {
			return int64(min(time.Since(began), 2*progressInterval))
		})
		time.Sleep(time.Hour)
		end()
		if want := []string{startingState("loading"), startingState("loading"), startedState}; !slices.Equal(states, want) {
			t.Errorf("got %q, want %q", states, want)
		}
	})
}
