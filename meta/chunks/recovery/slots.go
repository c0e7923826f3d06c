package recovery

import (
	"context"
	"slices"
	"sync"
)

type slotKind int

const (
	targetSlot slotKind = iota
	sourceSlot
	clearSlot
)

// slot names a limited resource: one kind of work on one server. Work that clients wait for has
// slots of its own, so that it does not wait for other work.
type slot struct {
	kind    slotKind
	server  uint32
	urgent  bool
	awaited bool   // a request is waiting already
	host    string // instead of the server
}

// slots limits work per server. The zero value is ready.
type slots struct {
	mu    sync.Mutex
	inUse map[slot]int
	wake  map[slot][]waiter // in order of arrival
}

// waiter is a goroutine that needs fewer than limit slots to be in use.
type waiter struct {
	turn  chan struct{}
	limit int
}

// take waits until fewer than limit slots are in use. release may be called more than once. A
// goroutine takes the target's slot, then the source's, and then that of the target's host, so
// that no two can wait for each other.
func (s *slots) take(ctx context.Context, which slot, limit int) (release func(), err error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for {
		s.mu.Lock()
		if s.inUse == nil {
			s.inUse, s.wake = map[slot]int{}, map[slot][]waiter{}
		}
		if s.inUse[which] < limit {
			s.inUse[which]++
			s.mu.Unlock()
			return sync.OnceFunc(func() { s.give(which) }), nil
		}
		turn := make(chan struct{}, 1)
		s.wake[which] = append(s.wake[which], waiter{turn, limit})
		s.mu.Unlock()
		select {
		case <-turn:
		case <-ctx.Done():
			s.pass(which, turn)
			return nil, ctx.Err()
		}
	}
}

func (s *slots) give(which slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse[which]--; s.inUse[which] == 0 {
		delete(s.inUse, which)
	}
	s.next(which)
}

// next wakes the first waiter whose limit allows it a slot. Called with mu held.
func (s *slots) next(which slot) {
	inUse := s.inUse[which]
	if turn := s.dequeue(which, func(w waiter) bool { return inUse < w.limit }); turn != nil {
		turn <- struct{}{}
	}
}

// dequeue removes the first waiter that matches, and returns its turn, or nil. Called with mu held.
func (s *slots) dequeue(which slot, match func(waiter) bool) chan struct{} {
	waiting := s.wake[which]
	i := slices.IndexFunc(waiting, match)
	if i < 0 {
		return nil
	}
	turn := waiting[i].turn
	copy(waiting[1:], waiting[:i]) // costs nothing for the head of a long queue
	if s.wake[which] = waiting[1:]; len(waiting) == 1 {
		delete(s.wake, which)
	}
	return turn
}

// pass gives up a turn. If it has come already, the next goroutine gets it.
func (s *slots) pass(which slot, turn chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dequeue(which, func(w waiter) bool { return w.turn == turn }) == nil {
		s.next(which)
	}
}

// pulledFrom returns how many rebuilds have the server as their source.
func (s *slots) pulledFrom(server uint32) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inUse[slot{kind: sourceSlot, server: server}] + s.inUse[slot{kind: sourceSlot, server: server, urgent: true}] +
		s.inUse[slot{kind: sourceSlot, server: server, urgent: true, awaited: true}]
}
