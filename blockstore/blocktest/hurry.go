package blocktest

import (
	"errors"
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
	submitInHurry(t, d, h, h.done, batch)
	mustHaveSucceeded(t, batch)
}

// quitter is a hurrier whose client has hung up.
type quitter struct{ hurrier }

// Abandons implements block.Abandoner.
func (quitter) Abandons(*block.Request) bool { return true }

// MustDrop is MustHurry for a client that has hung up: the last request must fail instead of
// skipping the limit.
func MustDrop(t testing.TB, d block.Device, batch ...*block.Request) {
	t.Helper()
	q, last := quitter{hurrier{newWaiter(len(batch))}}, batch[len(batch)-1]
	submitInHurry(t, d, q, q.done, batch)
	if !errors.Is(last.Err, block.ErrUnavailable) {
		t.Errorf("the last request has ended with %v, want ErrUnavailable", last.Err)
	}
}

func submitInHurry(t testing.TB, d block.Device, c block.Completer, done <-chan struct{}, batch []*block.Request) {
	t.Helper()
	for _, r := range batch {
		r.Done = c
	}
	d.Submit(batch)
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("the requests are still delayed")
	}
}
