package target

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAShutdownWaitsWhileDisksAreBusy(t *testing.T) {
	for busyFor, want := range map[time.Duration]time.Duration{0: drainTimeout, 15 * time.Second: 15*time.Second + drainTimeout, time.Hour: maxBusy} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := WhileBusy(t.Context(), drainTimeout, func() bool { return time.Since(began) < busyFor })
			defer cancel()
			<-ctx.Done()
			if took := time.Since(began); took != want {
				t.Errorf("busy for %v: gives up after %v, want %v", busyFor, took, want)
			}
		})
	}
}
