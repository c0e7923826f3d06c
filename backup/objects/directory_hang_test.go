package objects

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/stall"
)

func TestADirectoryIsUnavailableWhileStalledWorkHangsInIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nas, other, thaw := &directory{root: t.TempDir()}, &directory{root: t.TempDir()}, make(chan struct{})
		work := stall.Start(t.Context(), func(ctx context.Context) error {
			for range 3 { // each request is progress
				time.Sleep(50 * time.Second)
				_, _ = nas.Get(ctx, "missing")
			}
			return nas.call(ctx, func() error { <-thaw; return nil })
		})
		if err := work.Wait(time.Minute); !errors.Is(err, stall.Err) {
			t.Error(err)
		}
		if err := nas.Put(t.Context(), "a", nil); !errors.Is(err, ErrUnavailable) {
			t.Errorf("the hung directory: %v", err)
		}
		if err := other.Put(t.Context(), "a", nil); err != nil {
			t.Errorf("another directory: %v", err)
		}
		close(thaw)
		<-work.Ended()
		if err := nas.Put(t.Context(), "a", nil); err != nil {
			t.Errorf("after the recovery: %v", err)
		}
	})
}
