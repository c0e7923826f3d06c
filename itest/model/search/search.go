// Package search visits all states that a system can reach, breadth first, so that the first
// violation found has a shortest way to it.
//
// # DESIGN
//
// Each state is visited once. The search keeps only a 64-bit hash of it, and for the way back the
// number of its parent and of the step that led to it: some 14 bytes for each state. If two hashes
// collide, a state is missed; for 50 million states the chance is about one in 15,000. The states
// of the current level and of the next one are kept in encoded form.
//
// Invariant: states are numbered in the order in which they were found, so the states of a level
// have consecutive numbers.
package search

import (
	"hash/maphash"
	"time"
)

// Key is an encoded state.
type Key [8]uint64

// Step is something that can happen in a state, with the state after it.
type Step[S any] struct {
	Label
	Next S
}

// System is a system to be searched.
type System[S comparable] interface {
	Start() S
	// Steps appends everything that can happen in a state.
	Steps(s *S, out []Step[S]) []Step[S]
	// Prune removes details from a state that make no difference any more.
	Prune(s *S)
	// Canonical replaces a state with the representative of all states that differ from it only in
	// names.
	Canonical(s *S)
	Encode(s *S) Key
	Decode(k Key) S
	// Violation says what is wrong with a state; empty: nothing.
	Violation(s *S) string
}

// Progress is the progress of a search.
type Progress struct {
	Depth   int // steps from the start
	States  int
	Waiting int // found, but not visited
}

// Result is the result of a search.
type Result struct {
	States    int
	Depth     int
	Complete  bool   // every state was visited
	Violation string // "" if there is none
	Trace     []string
}

// Options bound a search, and report its progress.
type Options struct {
	MaxStates int
	Progress  func(Progress) // called every few seconds, if not nil
}

// progressInterval is how often Progress is called.
const progressInterval = 5 * time.Second

// Run searches until it finds a violation, has visited all states, or reaches the bound.
func Run[S comparable](sys System[S], o Options) Result {
	e := &explorer[S]{sys: sys, o: o, seed: maphash.MakeSeed(), report: time.Now().Add(progressInterval)}
	start := sys.Start()
	level := &keys{}
	e.found(&start, level, 0, 0)
	for level.len() > 0 && e.result.Violation == "" && !e.full() {
		next := &keys{}
		e.walk(level, next)
		level = next
	}
	e.result.States = e.history.len()
	e.result.Complete = level.len() == 0 && !e.full()
	return e.result
}

type explorer[S comparable] struct {
	sys     System[S]
	o       Options
	seed    maphash.Seed
	seen    set
	history history
	current S // the state being visited; a local variable would be allocated each time
	steps   []Step[S]
	report  time.Time
	result  Result
}

func (e *explorer[S]) full() bool { return e.o.MaxStates > 0 && e.history.len() >= e.o.MaxStates }

// walk visits all states of a level, and collects the next level.
func (e *explorer[S]) walk(level, next *keys) {
	e.result.Depth++
	first := e.history.len() - level.len()
	for i := range level.len() {
		e.current = e.sys.Decode(level.at(i))
		e.steps = e.sys.Steps(&e.current, e.steps[:0])
		for k := range e.steps {
			if e.found(&e.steps[k].Next, next, first+i, k); e.result.Violation != "" {
				return
			}
		}
		if e.o.Progress != nil && i%1024 == 0 && time.Now().After(e.report) {
			e.report = time.Now().Add(progressInterval)
			e.o.Progress(Progress{e.result.Depth, e.history.len(), level.len() - i + next.len()})
		}
		if e.full() {
			return
		}
	}
}

// found handles a state that step k of state parent leads to, and modifies it. Most states have
// been seen before, so it hashes the state itself and encodes only new ones.
func (e *explorer[S]) found(s *S, next *keys, parent, k int) {
	why := e.sys.Violation(s)
	e.sys.Prune(s)
	e.sys.Canonical(s)
	if !e.seen.add(maphash.Comparable(e.seed, *s)) {
		return
	}
	e.history.add(parent, k)
	next.add(e.sys.Encode(s))
	if why != "" {
		e.result.Trace, e.result.Violation = e.trace(e.history.len() - 1)
	}
}

// trace returns the steps that lead to a state, and what is wrong with it. Replacing states with
// their representatives changes names, so trace repeats the steps from the start, with the same
// names throughout.
func (e *explorer[S]) trace(last int) (out []string, why string) {
	told := e.sys.Start()
	e.sys.Prune(&told)
	key := e.canonical(told)
	for _, k := range e.history.way(last) {
		s := e.sys.Decode(key)
		s = e.sys.Steps(&s, nil)[k].Next
		e.sys.Prune(&s)
		key = e.canonical(s)
		step := e.same(&told, key)
		out, told, why = append(out, step.String()), step.Next, e.sys.Violation(&step.Next)
		e.sys.Prune(&told)
	}
	return out, why
}

// same returns a step to a state that the key represents. Every state with the same representative
// has one.
func (e *explorer[S]) same(from *S, key Key) Step[S] {
	for _, step := range e.sys.Steps(from, nil) {
		n := step.Next
		if e.sys.Prune(&n); e.canonical(n) == key {
			return step
		}
	}
	panic("states that look alike do not have the same steps")
}

func (e *explorer[S]) canonical(s S) Key {
	e.sys.Canonical(&s)
	return e.sys.Encode(&s)
}
