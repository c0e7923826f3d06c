package recovery

import (
	"slices"
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
)

const (
	// Without an event, the search repeats after pollInterval. If none was misplaced, the pause is
	// at least pollPerChunk for each. lookShare bounds the share of the time that searches take.
	pollInterval = time.Minute
	pollPerChunk = time.Millisecond
	lookShare    = 50
	// maxSlice is how long one pass continues a search.
	maxSlice = 100 * time.Millisecond
)

// fullSearch is the state of the search of all chunks for misplaced and surplus replicas. Only Run
// uses it, except for the atomic fields.
type fullSearch struct {
	rescan    atomic.Bool // no pass has handled the last Rescan
	searching atomic.Bool // as of the last pass

	requested bool          // the search that is due or under way follows an event
	unsettled bool          // such a replica was seen since the last search began
	again     bool          // another search is to follow
	looking   bool          // a search is under way
	lookAt    fsm.ChunkKey  // the chunk at which it continues
	spent     time.Duration // time spent on it so far
	nextLook  time.Time
}

func (s *fullSearch) requestSearch() { s.nextLook, s.again, s.requested = time.Time{}, s.looking, true }

// Rescan makes the engine search all chunks, since locations or attributes have changed.
func (e *Engine) Rescan() {
	e.rescan.Store(true)
	e.Kick()
}

// SessionsChanged reports that a server has attached or disconnected. That misplaces no replica, so
// it causes a search only if some were misplaced before.
func (e *Engine) SessionsChanged() {
	e.mu.Lock()
	e.news.sessions = true
	e.mu.Unlock()
	e.Kick()
}

// Allocated reports new chunks. They are misplaced if the right servers were down or full.
func (e *Engine) Allocated(chunks []fsm.Outcome) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range chunks {
		e.news.allocated = append(e.news.allocated, chunks[i].Key)
	}
}

// Searching reports whether a search that may find surplus replicas is under way or due, as after a
// change of attributes. It takes no lock, so a caller may hold a view.
func (e *Engine) Searching() bool { return e.rescan.Load() || e.searching.Load() }

// notePlacement records whether a chunk has a misplaced or surplus replica, whichever servers are
// up. It reports whether the chunk needs nothing.
func (m *mover) notePlacement(k fsm.ChunkKey, c *fsm.Chunk) (settled bool) {
	f := m.file(k.File)
	if f == nil {
		return true
	}
	if len(c.Insync) > int(f.Policy.Norm) || !m.fleet.WellPlaced(c.Insync, placement.WantOf(f.Policy, m.set.StrictFailureDomain)) {
		m.unsettled = true
		return false
	}
	return len(c.Insync) == int(f.Policy.Norm) && !slices.ContainsFunc(c.Insync, m.fleet.Leaving)
}

// followNews requests a search if a server may have become available for misplaced replicas.
func (m *mover) followNews() {
	var c fsm.Chunk
	for _, k := range m.reported.allocated {
		if m.view.Chunk(k, &c) {
			m.notePlacement(k, &c)
		}
	}
	if m.reported.sessions && m.unsettled {
		m.requestSearch()
	}
}

// lookThrough searches the next part of all chunks.
func (m *mover) lookThrough(v *fsm.View) {
	now := time.Now()
	if !m.looking {
		if now.Before(m.nextLook) {
			return
		}
		m.looking, m.lookAt, m.spent, m.unsettled = true, fsm.ChunkKey{}, 0, false
	}
	seen, done := 0, true
	v.AllChunks(m.lookAt, func(k fsm.ChunkKey, c *fsm.Chunk) bool {
		if seen++; isSliceOver(seen, now) || m.saturated() {
			m.lookAt, done = k, false
		} else if !m.notePlacement(k, c) {
			m.chunk(k)
		}
		return done
	})
	m.metrics.searched.Add(float64(seen))
	if m.spent += time.Since(now); !done {
		return
	}
	pause := max(pollInterval, lookShare*m.spent)
	if _, _, n := v.Totals(); !m.unsettled {
		pause = max(pause, time.Duration(n.Chunks)*pollPerChunk)
	}
	m.looking, m.requested, m.nextLook = false, false, now.Add(pause)
	if m.again {
		m.requestSearch()
		m.Kick()
	}
}

// isSliceOver reports whether a search has to continue in a later pass, so that rebuilds do not
// wait for it. It always allows the first chunk.
func isSliceOver(seen int, began time.Time) bool {
	return seen > scanLimit || seen > 1 && time.Since(began) > maxSlice
}
