package consensus

import (
	"context"
	"sync"
)

// verifier runs one question at a time. Callers that come meanwhile wait for the next one, and
// share its answer: the answer to a question from before their call would prove nothing to them.
type verifier struct {
	asking  *sync.WaitGroup // questions under way
	mu      sync.Mutex
	running bool
	next    *verdict
}

type verdict struct {
	done chan struct{}
	err  error
}

// start has a question asked after the call, and returns where its answer will be.
func (v *verifier) start(ask func() error) *verdict {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.next == nil {
		v.next = &verdict{done: make(chan struct{})}
	}
	if !v.running {
		v.running = true
		v.asking.Go(func() { v.run(ask) })
	}
	return v.next
}

func (v *verifier) do(ctx context.Context, ask func() error) error {
	mine := v.start(ask)
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run asks until no caller waits any more.
func (v *verifier) run(ask func() error) {
	for {
		v.mu.Lock()
		current := v.next
		v.next = nil
		if current == nil {
			v.running = false
			v.mu.Unlock()
			return
		}
		v.mu.Unlock()
		current.err = ask()
		close(current.done)
	}
}
