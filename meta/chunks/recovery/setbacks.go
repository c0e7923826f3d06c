package recovery

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/meta/fsm"
)

// lastingSetback is how long the rebuilds of a chunk must have failed before the status shows it.
// The restart of a server causes a few failures too.
const lastingSetback = 10 * time.Second

// Setback names the servers in the failed rebuilds of a chunk, in ascending order. A failure does
// not show which of them is at fault.
type Setback struct {
	Sources []uint32 // empty if no transfer began
	Targets []uint32
}

// failingChunk is a chunk whose rebuilds have all failed between two times.
type failingChunk struct {
	Setback
	index       uint32
	first, last time.Time
}

// expired reports whether no attempt has followed, because the chunk waits for something else.
func (f *failingChunk) expired() bool { return time.Since(f.last) > lastPause+pullStall+stepWait }

// setbacks follows one chunk of each file whose rebuilds fail, until it is rebuilt.
type setbacks struct {
	mu    sync.Mutex
	files map[uint64]*failingChunk
}

func (s *setbacks) failed(a *attempt) {
	if a.move {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[a.key.File]
	if f == nil || f.expired() {
		f = &failingChunk{index: a.key.Index, first: time.Now()}
		s.files[a.key.File] = f
	}
	if f.index != a.key.Index {
		return
	}
	f.last = time.Now()
	for _, t := range a.planned {
		if !slices.Contains(a.targets, t) {
			f.Targets = union(f.Targets, t.server)
		}
	}
	if a.joined {
		f.Sources = union(f.Sources, a.insync...)
	}
}

// union returns a new sorted list, because callers of Setback may still read the old one.
func union(list []uint32, more ...uint32) []uint32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(list, more))))
}

func (s *setbacks) rebuilt(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.files[k.File]; f != nil && f.index == k.Index {
		delete(s.files, k.File)
	}
}

func (s *setbacks) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.files, func(_ uint64, f *failingChunk) bool { return f.expired() })
}

// Setback reports whether the rebuilds of a chunk of a file keep failing. The failures no longer
// count once the chunk is deleted or all of their targets are down.
func (e *Engine) Setback(v *fsm.View, file uint64) (Setback, bool) {
	e.setbacks.mu.Lock()
	defer e.setbacks.mu.Unlock()
	f := e.setbacks.files[file]
	if f == nil {
		return Setback{}, false
	}
	if f.expired() || !slices.ContainsFunc(f.Targets, e.isUp) || !v.Chunk(fsm.ChunkKey{File: file, Index: f.index}, &fsm.Chunk{}) {
		delete(e.setbacks.files, file)
		return Setback{}, false
	}
	return f.Setback, f.last.Sub(f.first) >= lastingSetback
}

func (e *Engine) isUp(server uint32) bool { return e.sessions.Get(server) != nil }
