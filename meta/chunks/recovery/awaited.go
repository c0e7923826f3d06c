package recovery

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/meta/fsm"
)

const (
	// awaitedStreams is how many awaited replicas one server clears at a time, besides clearStreams.
	awaitedStreams = 8
	// awaitedTimeout is how long a chunk counts as awaited. Clients report twice a second.
	awaitedTimeout = 5 * time.Second
	maxAwaited     = 4096
)

// awaited has the chunks that clients wait for. After a crash of all their servers, they are
// cleared ahead of the others. The zero value is ready.
type awaited struct {
	mu       sync.Mutex
	reported map[fsm.ChunkKey]time.Time
	queued   map[fsm.ChunkKey]context.CancelFunc // ends the wait for an ordinary slot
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
	if w.reported == nil {
		w.reported = map[fsm.ChunkKey]time.Time{}
	}
	if len(w.reported) < maxAwaited {
		w.reported[k] = time.Now()
	}
	if hurry := w.queued[k]; hurry != nil {
		hurry()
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
	if w.queued == nil {
		w.queued = map[fsm.ChunkKey]context.CancelFunc{}
	}
	w.queued[k] = cancel
	if _, is := w.reported[k]; is {
		cancel()
	}
	return ctx, func() {
		cancel()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.queued, k)
	}
}

// takeClearSlot waits for the source's turn. It changes queues when a client awaits the chunk.
func (e *Engine) takeClearSlot(ctx context.Context, a *newSource) (release func(), err error) {
	unhurried, stop := e.awaited.until(ctx, a.key)
	defer stop()
	if release, err = e.slots.take(unhurried, slot{kind: clearSlot, server: a.source}, clearStreams); err == nil {
		return release, nil
	}
	a.awaited = true
	return e.slots.take(ctx, slot{kind: clearSlot, server: a.source, urgent: true}, awaitedStreams)
}
