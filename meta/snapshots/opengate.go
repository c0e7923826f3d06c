package snapshots

import (
	"context"
	"slices"
	"sync"

	"pstorage/meta/fsm"
)

// openGate delays the opening of files while captures of their trees need that. It only helps a
// capture to succeed; no safety rule depends on it.
type openGate struct {
	mu     sync.Mutex
	delays []*openDelay
}

type openDelay struct {
	roots []string
	ended chan struct{}
}

// delay holds back the opening of files below the roots until end is first called.
func (g *openGate) delay(roots []string) (end func()) {
	d := &openDelay{roots, make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delays = append(slices.Clip(g.delays), d)
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.delays = slices.DeleteFunc(slices.Clone(g.delays), func(other *openDelay) bool { return other == d })
		close(d.ended)
	})
}

// AdmitOpen waits until the present captures no longer need a file to stay closed.
func (e *Engine) AdmitOpen(ctx context.Context, path string) {
	e.opens.mu.Lock()
	delays := e.opens.delays
	e.opens.mu.Unlock()
	for _, d := range delays {
		if slices.ContainsFunc(d.roots, func(root string) bool { return fsm.Within(path, root) }) {
			select {
			case <-d.ended:
			case <-ctx.Done():
			}
		}
	}
}
