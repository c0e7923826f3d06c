// Package handoff lets the goroutine that reads a connection do work that may wait for a disk,
// without holding up the requests behind it (reader hand-off).
//
// A server usually hands such work to another goroutine. That wakes a thread, and so does returning
// the result, which together takes longer than a write to the page cache. With few processors, it
// also takes them from the client that waits. Doing the work in place avoids this. But if the disk
// turns out to be slow, the rest of the connection waits too. So the goroutines that may read a
// connection form a Team:
//
//  1. The reader takes a request off the connection and does its work itself, as a blocking
//     section.
//  2. A timer checks the pool every 5 ms. If it finds the same blocking section twice, it starts
//     another goroutine, which goes on reading.
//  3. The relieved goroutine finishes the work in progress and ends. Work that it has accepted but
//     not begun is passed on.
//  4. The pool accepts no work for some time after that, since the next request would probably wait
//     for the same disk.
//
// # Invariants
//
//   - One goroutine at a time owns the connection: the last one that has read, until it begins a
//     blocking section. After that, whoever makes Team.section even owns it: the goroutine itself
//     at the end of the blocking section, or the timer before that.
//   - Work that a pool has accepted is either done or passed on, exactly once. Work that a relieved
//     reader has not begun is passed on.
//   - An idle pool costs nothing: the timer stops after a while without blocking sections.
package handoff

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tick is how often the timer checks a pool. A reader is relieved after one to two ticks in the
	// same blocking section.
	tick = 5 * time.Millisecond
	// idleTicks is how many ticks without a blocking section stop the timer.
	idleTicks = 20
	// leastRest and maxRest bound the rest after a relief, in ticks, during which the pool accepts no
	// work: it would probably wait for the same disk, and hold up the connection. Each relief doubles
	// the rest, and an equally long time without one halves it, as a reader may also have lost its
	// processor for a moment.
	leastRest = 4
	maxRest   = 256
)

// errRelieved ends the turn of a goroutine that does not own the connection any more.
var errRelieved = errors.New("another goroutine owns the connection")

// Work is work that a reader can do itself.
type Work interface {
	// Do does the work, however long that takes.
	Do()
	// Pass hands the work to another goroutine, without waiting.
	Pass()
}

// Section is a blocking section that must react when its reader is relieved.
type Section interface {
	// Do is the blocking section.
	Do()
	// Relieved runs on another goroutine, before the next reader starts. Do may still be running.
	// Relieved must not wait for it.
	Relieved()
}

// Team is the pool of goroutines that may read one connection. The zero value accepts no work
// until Run has begun. Only the reader may call its methods, except for Run, Take and Tired.
type Team struct {
	// Relieved, if set before Run, is called each time a reader is relieved.
	Relieved func()

	turn    func() error
	ended   chan error
	section atomic.Uint64 // odd during a blocking section
	open    atomic.Bool   // work is accepted; cleared only with mu held
	rest    atomic.Int32  // ticks left in which no work is accepted, after a relief
	habit   habit

	current Section    // nil: the present blocking section needs no notice
	relief  sync.Mutex // held while a reader is being relieved

	mu   sync.Mutex
	left []Work // work accepted and not begun

	watched atomic.Bool
	watch   *time.Timer
	seen    uint64 // this and the fields below are used only by the timer
	idle    int
	pause   int // length of the last rest
	calm    int // ticks since the end of that rest
}

// Run calls turn again and again, each time on the goroutine that owns the connection, until turn
// fails, and returns that error. Work, Blocking and Enter may end a turn: if they return an error,
// turn must return it without touching the connection again.
func (t *Team) Run(turn func() error) error {
	t.turn, t.ended = turn, make(chan error, 1)
	t.watch = time.AfterFunc(time.Hour, t.look)
	t.watch.Stop()
	go t.read()
	return <-t.ended
}

func (t *Team) read() {
	for {
		if err := t.turn(); err == errRelieved {
			return
		} else if err != nil {
			t.ended <- err
			return
		}
	}
}

// Open announces that the reader will soon call Work. Until then the pool accepts work. sole: the
// request that was just read is the client's only one in flight.
func (t *Team) Open(sole bool) {
	t.habit.note(sole)
	if t.ended != nil && !t.Tired() {
		t.open.Store(true)
	}
}

// Willing tells whether Take would accept work now. A nil pool never does.
func (t *Team) Willing() bool { return t != nil && t.open.Load() }

// Take gives work to the reader. It returns false if the pool accepts none now. Any goroutine may
// call it.
func (t *Team) Take(w Work) bool {
	if !t.Willing() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.open.Load() {
		return false
	}
	t.left = append(t.left, w)
	return true
}

// Work does the work that the pool has accepted, as a blocking section, and then accepts no more.
func (t *Team) Work() error {
	w := t.next(t.section.Load())
	if w == nil {
		return nil
	}
	section := t.begin(nil)
	for ; w != nil; w = t.next(section) {
		w.Do()
	}
	return t.end(section)
}

// next takes work off the list, unless the blocking section is over. When the list is empty, the
// pool stops accepting work.
func (t *Team) next(section uint64) (w Work) {
	if !t.open.Load() && section%2 == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.section.Load() != section {
		return nil
	}
	if len(t.left) == 0 {
		t.open.Store(false)
		return nil
	}
	w = t.left[0]
	n := copy(t.left, t.left[1:])
	t.left[n] = nil
	t.left = t.left[:n]
	return w
}

// Pass hands the accepted work to other goroutines, as the reader is about to wait for something
// else.
func (t *Team) Pass() {
	if !t.open.Load() {
		return
	}
	t.mu.Lock()
	left := t.left
	t.left = nil
	t.open.Store(false)
	t.mu.Unlock()
	for _, w := range left {
		w.Pass()
	}
}

// Blocking calls do, which may take long, as a blocking section.
func (t *Team) Blocking(do func()) error {
	section := t.begin(nil)
	do()
	return t.end(section)
}

// Enter is Blocking for a Section. When it returns, the pool no longer uses s.
func (t *Team) Enter(s Section) error {
	section := t.begin(s)
	s.Do()
	return t.end(section)
}

// Tired tells whether a reader was relieved lately.
func (t *Team) Tired() bool { return t.rest.Load() > 0 }

func (t *Team) begin(s Section) (section uint64) {
	t.current = s
	section = t.section.Add(1)
	if section%2 == 0 {
		panic("handoff: nested blocking section")
	}
	if !t.watched.Load() && !t.watched.Swap(true) {
		t.watch.Reset(tick)
	}
	return section
}

func (t *Team) end(section uint64) error {
	if !t.section.CompareAndSwap(section, section+1) {
		t.relief.Lock() // waits for Section.Relieved
		defer t.relief.Unlock()
		return errRelieved
	}
	return nil
}

// look is called by the timer. It relieves a reader that is in the same blocking section as a tick
// ago.
func (t *Team) look() {
	switch section := t.section.Load(); {
	case section != t.seen:
		t.seen, t.idle = section, 0
	case section%2 == 1:
		t.relieve(section)
	default:
		t.idle++
	}
	t.easeUp()
	if t.idle < idleTicks || t.Tired() {
		t.watch.Reset(tick)
		return
	}
	t.watched.Store(false)
	// A blocking section that began just before this has counted on the timer.
	if t.section.Load()%2 == 1 && !t.watched.Swap(true) {
		t.watch.Reset(tick)
	}
}

// easeUp counts down the rest after a relief, and shortens the next one if there was no relief for
// long.
func (t *Team) easeUp() {
	if t.Tired() {
		t.rest.Add(-1)
	} else if t.calm++; t.calm >= t.pause {
		t.pause, t.calm = t.pause/2, 0
	}
}

// relieve starts another goroutine that goes on reading, and passes on the work that the reader has
// not begun.
func (t *Team) relieve(section uint64) {
	t.relief.Lock()
	defer t.relief.Unlock()
	if !t.section.CompareAndSwap(section, section+1) {
		return
	}
	t.pause, t.calm = min(max(2*t.pause, leastRest), maxRest), 0
	t.rest.Store(int32(t.pause))
	if t.Relieved != nil {
		t.Relieved()
	}
	if t.current != nil {
		t.current.Relieved()
	}
	t.Pass()
	go t.read()
}
