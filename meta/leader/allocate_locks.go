package leader

import (
	"context"
	"slices"
	"sync"

	"pstorage/meta/fsm"
)

// chunkLocks allows one allocation at a time for each chunk. Two would create replicas of it on
// different servers. Allocations of different chunks overlap, so that chunk servers create the
// replicas of one while the leader commits another.
type chunkLocks struct {
	mu   sync.Mutex
	held map[fsm.ChunkKey]chan struct{}
}

// lock waits until all of the chunks are free and locks them at once, unless the context ends
// first.
func (l *chunkLocks) lock(ctx context.Context, file uint64, indices []uint32) (unlock func(), err error) {
	done := make(chan struct{})
	for busy := l.try(file, indices, done); busy != nil; busy = l.try(file, indices, done) {
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, i := range indices {
			delete(l.held, fsm.ChunkKey{File: file, Index: i})
		}
		close(done)
	}, nil
}

// try locks the chunks, or returns a channel that is closed when one that is in use is unlocked.
func (l *chunkLocks) try(file uint64, indices []uint32, done chan struct{}) (busy chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(indices, func(i uint32) bool {
		busy = l.held[fsm.ChunkKey{File: file, Index: i}]
		return busy != nil
	}) {
		return busy
	}
	if l.held == nil {
		l.held = map[fsm.ChunkKey]chan struct{}{}
	}
	for _, i := range indices {
		l.held[fsm.ChunkKey{File: file, Index: i}] = done
	}
	return nil
}
