package wire

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/cs/chunk"
)

const (
	// starvedMemory outlasts the 15 s after which the kernel's NBD client repeats a write. The chunk
	// can then move as soon as there is space, and not only after the next attempt.
	starvedMemory = 20 * time.Second
	// maxStarved bounds the list in a heartbeat. Other chunks get their turn when these have moved.
	maxStarved = 256
)

// starved remembers the chunks in which a change was refused for lack of space. The zero value is
// ready.
type starved struct {
	mu   sync.Mutex
	last map[chunk.ID]time.Time
}

// add notes the chunk of a request that found no space.
func (s *starved) add(r *request) {
	if r.op != OpWrite && r.op != OpZero && r.op != OpAtomic {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[chunk.ID]time.Time{}
	}
	if _, known := s.last[r.chunk]; known || len(s.last) < maxStarved {
		s.last[r.chunk] = time.Now()
	}
}

// Starved returns the chunks in which the server has recently refused a change for lack of space.
func (s *Server) Starved() []chunk.ID {
	s.starved.mu.Lock()
	defer s.starved.mu.Unlock()
	maps.DeleteFunc(s.starved.last, func(_ chunk.ID, at time.Time) bool { return time.Since(at) > starvedMemory })
	return slices.Collect(maps.Keys(s.starved.last))
}
