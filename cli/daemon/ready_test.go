package daemon

import (
	"context"
	"io"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cli/cmdutil"
)

func TestTheServiceManagerWaitsUntilTargetsAreServed(t *testing.T) {
	for after, want := range map[time.Duration]time.Duration{3 * time.Second: 3 * time.Second, time.Hour: servingTimeout} {
		synctest.Test(t, func(t *testing.T) {
			serving, began, ready := make(chan struct{}), time.Now(), make(chan time.Duration)
			defer time.AfterFunc(after, func() { close(serving) }).Stop()
			h := Runtime{Logger: slog.New(slog.DiscardHandler), notify: func(string) {
				ready <- time.Since(began)
				runtime.Goexit()
			}}
			d := Process{Env: &cmdutil.Env{Out: io.Discard, Getenv: func(string) string { return "/run/notify" }}}
			go d.untilSignal(context.Background(), h, &Service{serving: serving})
			if got := <-ready; got != want {
				t.Errorf("ready after %v, want %v", got, want)
			}
		})
	}
}
