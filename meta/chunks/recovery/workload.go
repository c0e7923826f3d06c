package recovery

import (
	"context"
	"maps"
	"slices"

	"pstorage/meta/fsm"
)

// workload is what is under way. A search uses a copy, so that it does not hold Engine.mu, which
// opening a volume needs. Only Run adds attempts and clearings, so its copy misses none.
type workload struct {
	active   map[fsm.ChunkKey]*attempt
	targets  map[uint32]int        // attempts per target
	clearing map[fsm.ChunkKey]bool // false: finished, but not the rest of its batch
	removing map[replica]bool      // replicas whose removal is not committed yet
}

func newWorkload() workload {
	return workload{map[fsm.ChunkKey]*attempt{}, map[uint32]int{}, map[fsm.ChunkKey]bool{}, map[replica]bool{}}
}

func (w workload) add(a *attempt) {
	w.active[a.key] = a
	for _, t := range a.targets {
		w.targets[t.server]++
	}
}

func (w workload) moving() (n int) {
	for _, a := range w.active {
		if a.move {
			n++
		}
	}
	return n
}

// copyWorkload must precede the view of a search, so that the view includes the result of all work
// that the copy lacks. Otherwise a server that has just become a member could be prepared again.
func (e *Engine) copyWorkload() workload {
	e.mu.Lock()
	defer e.mu.Unlock()
	return workload{maps.Clone(e.active), maps.Clone(e.targets), maps.Clone(e.clearing), maps.Clone(e.removing)}
}

// register adds a planned attempt, unless the removal of a target's replica has begun since. Any
// change of the chunk or its lease since then makes the state machine refuse the attempt.
func (e *Engine) register(ctx context.Context, a *attempt) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if slices.ContainsFunc(a.targets, func(t target) bool { return e.removing[replica{t.server, a.key}] }) {
		e.news.failed = append(e.news.failed, a.key)
		return false
	}
	a.planned = slices.Clone(a.targets)
	a.ctx, a.cancel = context.WithCancel(ctx)
	e.workload.add(a)
	e.claimSpace(a)
	return true
}
