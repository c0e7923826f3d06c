package sessions

import (
	"sync"

	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
)

// Suspects is a set of a server's replicas. Unlike their Health, it outlasts their membership.
type Suspects struct {
	mu  sync.Mutex
	set chunkset.Set
}

// Set adds a replica, or removes it.
func (s *Suspects) Set(k fsm.ChunkKey, suspect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if suspect {
		s.set.Add(k)
	} else {
		s.set.Remove(k)
	}
}

// Has reports whether a replica is in the set.
func (s *Suspects) Has(k fsm.ChunkKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.set.Has(k)
}
