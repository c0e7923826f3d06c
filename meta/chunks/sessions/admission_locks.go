package sessions

import (
	"context"
	"sync"
)

// admissionLocks let only one process at a time take a server's place: the decision depends on the
// record of the process before it.
type admissionLocks struct {
	mu    sync.Mutex
	taken map[uint32]chan struct{} // closed when it is free
}

// wait waits for a server's turn, unless the context ends first.
func (t *admissionLocks) wait(ctx context.Context, server uint32) (release func(), err error) {
	for {
		t.mu.Lock()
		busy := t.taken[server]
		if busy == nil {
			break
		}
		t.mu.Unlock()
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer t.mu.Unlock()
	if t.taken == nil {
		t.taken = map[uint32]chan struct{}{}
	}
	free := make(chan struct{})
	t.taken[server] = free
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.taken, server)
		close(free)
	}, nil
}
