package files_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"pstorage/meta/metapb"
)

func TestALimitDoesNotDelayACallerThatIsBeingKilled(t *testing.T) {
	t.Parallel()
	h := start(t).mount(t)
	_, err := h.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/", Attributes: &metapb.Attributes{MaxBandwidth: metapb.MinBandwidthLimit}})
	if err != nil {
		t.Fatal(err)
	}
	f := h.create(t, "file")
	if err := f.Truncate(t.Context(), 16<<20); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadAt(t.Context(), make([]byte, 16<<20), 0); err != nil { // the debt lasts four minutes
		t.Fatal(err)
	}
	ctx, kill := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer kill()
	returned := make(chan error, 1)
	go func() {
		_, err := f.ReadAt(ctx, make([]byte, 4096), 0)
		returned <- err
	}()
	select {
	case err := <-returned:
		if ctx.Err() == nil || err != nil && !errors.Is(err, ctx.Err()) {
			t.Errorf("the read returns %v, and its context has %v", err, ctx.Err())
		}
	case <-time.After(time.Minute):
		t.Error("the read is still delayed")
	}
}
