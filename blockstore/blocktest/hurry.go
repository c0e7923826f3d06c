package blocktest

import (
	"testing"
	"time"

	"pstorage/blockstore/block"
)

// hurrier is a waiter that is in a hurry.
type hurrier struct{ *waiter }

// Hurries implements block.Hurrier.
func (hurrier) Hurries(*block.Request) bool { return true }

// MustHurry is Must for a submitter that is in a hurry. It gives up after a minute, so the batch
// should take far longer than that at the device's limit.
func MustHurry(t testing.TB, d block.Device, batch ...*block.Request) {
	t.Helper()
	h := hurrier{newWaiter(len(batch))}
	for _, r := range batch {
		r.Done = h
	}
	d.Submit(batch)
	select {
	case <-h.done:
	case <-time.After(time.Minute):
		t.Fatal("the requests are still delayed")
	}
	mustHaveSucceeded(t, batch)
}
