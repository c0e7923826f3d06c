// Package keyed limits concurrent work for each key, such as a server or a host.
package keyed

import (
	"context"
	"sync"
)

// Slots is a semaphore for each key. Unused keys take no memory.
type Slots[K comparable] struct {
	size int
	mu   sync.Mutex
	keys map[K]*semaphore
}

type semaphore struct {
	taken chan struct{}
	users int // holding or waiting
}

// NewSlots returns semaphores of one size.
func NewSlots[K comparable](size int) *Slots[K] {
	return &Slots[K]{size: size, keys: map[K]*semaphore{}}
}

// Take waits for a slot of each key. All callers must list their keys in the same order.
func (s *Slots[K]) Take(ctx context.Context, keys ...K) (release func(), err error) {
	var held []K
	release = func() {
		for _, key := range held {
			<-s.use(key, -1)
		}
	}
	for _, key := range keys {
		select {
		case s.use(key, 1) <- struct{}{}:
			held = append(held, key)
		case <-ctx.Done():
			s.use(key, -1)
			release()
			return nil, ctx.Err()
		}
	}
	return release, nil
}

func (s *Slots[K]) use(key K, users int) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	sem := s.keys[key]
	if sem == nil {
		sem = &semaphore{taken: make(chan struct{}, s.size)}
		s.keys[key] = sem
	}
	if sem.users += users; sem.users == 0 {
		delete(s.keys, key)
	}
	return sem.taken
}
