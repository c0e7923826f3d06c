package recovery

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
)

const (
	// awaitedTimeout is how long a chunk counts as awaited. Clients report twice a second.
	awaitedTimeout = 5 * time.Second
	maxAwaited     = 4096
	// awaitedDelay limits the rate of the passes that reports cause.
	awaitedDelay = 100 * time.Millisecond
)

// awaited has the chunks that clients wait for. After a crash of all their servers, they are
// cleared and rebuilt ahead of the others.
type awaited struct {
	mu       sync.Mutex
	reported map[fsm.ChunkKey]time.Time
	queued   map[fsm.ChunkKey][]*context.CancelFunc // end the waits for ordinary slots
	due      chan struct{}                          // starts a pass
	dueAt    time.Time
}

func newAwaited() *awaited {
	return &awaited{reported: map[fsm.ChunkKey]time.Time{}, queued: map[fsm.ChunkKey][]*context.CancelFunc{}, due: make(chan struct{}, 1)}
}

// Await notes that a client has requests waiting for these chunks.
func (e *Engine) Await(file uint64, indices []uint32) {
	for _, index := range indices[:min(len(indices), maxAwaited)] {
		e.awaited.add(fsm.ChunkKey{File: file, Index: index})
	}
}

func (w *awaited) add(k fsm.ChunkKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if len(w.reported) < maxAwaited {
		w.reported[k] = now
	}
	for _, hurry := range w.queued[k] {
		(*hurry)()
	}
	if now.After(w.dueAt) {
		w.dueAt = now.Add(awaitedDelay)
		time.AfterFunc(awaitedDelay, func() { retry.Wake(w.due) })
	}
}

// list returns the chunks that were reported lately.
func (w *awaited) list() []fsm.ChunkKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.reported, func(_ fsm.ChunkKey, at time.Time) bool { return time.Since(at) > awaitedTimeout })
	return slices.Collect(maps.Keys(w.reported))
}

// until returns a context that ends once the chunk is awaited.
func (w *awaited) until(ctx context.Context, k fsm.ChunkKey) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queued[k] = append(w.queued[k], &cancel)
	if _, is := w.reported[k]; is {
		cancel()
	}
	return ctx, func() {
		cancel()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.queued[k] = slices.DeleteFunc(w.queued[k], func(c *context.CancelFunc) bool { return c == &cancel })
		if len(w.queued[k]) == 0 {
			delete(w.queued, k)
		}
	}
}

// takeSlot waits for a chunk's turn. Urgent work changes queues when a client awaits the chunk.
func (e *Engine) takeSlot(ctx context.Context, k fsm.ChunkKey, which slot, limit int) (release func(), awaited bool, err error) {
	unhurried, stop := ctx, func() {}
	if which.urgent {
		unhurried, stop = e.awaited.until(ctx, k)
	}
	defer stop()
	if release, err = e.slots.take(unhurried, which, limit); err == nil {
		return release, false, nil
	}
	which.awaited = true
	release, err = e.slots.take(ctx, which, limit)
	return release, true, err
}

// scanAwaited plans the rebuilds that writes are waiting for. They have a quota of their own.
func (p *planner) scanAwaited() {
	p.hurried = map[fsm.ChunkKey]bool{}
	for _, k := range p.awaited.list() {
		var c fsm.Chunk
		if f := p.file(k.File); f != nil && len(p.active) < 3*maxActive && p.view.Chunk(k, &c) && urgent(&c, f) {
			p.hurried[k] = true
			p.hurry(k)
		}
	}
}

// hurry plans the rebuild of a chunk that writes are waiting for. If only paused servers can take
// it, they are tried in turn, because nothing else would show that their fault has ended.
func (p *planner) hurry(k fsm.ChunkKey) {
	p.chunk(k)
	for _, server := range p.pauses.mayEndEarly(k, slices.Concat(p.candidates, p.fleet.Reserve())) {
		if p.active[k] != nil {
			return
		}
		p.pauses.end(k, server)
		p.chunk(k)
	}
}
