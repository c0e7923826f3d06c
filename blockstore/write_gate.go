package blockstore

import (
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/internal/retry"
)

// writeGate counts the writes in flight, and holds new ones back while a snapshot is taken (R11). A
// write that arrives while the gate is shut must not be counted even for a moment, as it would look
// like a write in flight when the new layer begins.
type writeGate struct {
	inFlight atomic.Int64  // admitted writes that are not completed, and shutBit, which changes under mu
	progress chan struct{} // gets a token when a write has ended or was blocked, while the gate is shut

	mu      sync.Mutex
	holds   int   // snapshots that keep it shut
	since   int64 // when it was shut, on the client's clock
	waiting []*block.Request
	layerMu chanmutex.Mutex // held to change the layer, and to reconcile replicas, which writes to it
}

const shutBit = int64(1) << 62

func (g *writeGate) isShut() bool { return g.inFlight.Load()&shutBit != 0 }

// count returns how many admitted writes are not completed.
func (g *writeGate) count() int64 { return g.inFlight.Load() &^ shutBit }

// changesData reports whether a request changes data.
func changesData(r *block.Request) bool {
	return r.Op != block.Read && r.Op != block.Flush && r.Op != opTable
}

// enter admits a write, or keeps it until the gate opens.
func (g *writeGate) enter(r *block.Request) bool {
	for {
		if g.tryEnter() {
			return true
		}
		g.mu.Lock()
		if g.isShut() {
			g.waiting = append(g.waiting, r)
			g.mu.Unlock()
			return false
		}
		g.mu.Unlock()
	}
}

// tryEnter admits a write unless the gate is shut.
func (g *writeGate) tryEnter() bool {
	for {
		n := g.inFlight.Load()
		if n&shutBit != 0 {
			return false
		}
		if g.inFlight.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// leave counts a write as completed.
func (g *writeGate) leave() {
	g.inFlight.Add(-1)
	g.signalIfShut()
}

// signalIfShut wakes the snapshots that wait for writes to end.
func (g *writeGate) signalIfShut() {
	if g.isShut() {
		g.signal()
	}
}

func (g *writeGate) signal() {
	retry.Wake(g.progress)
}

// shut shuts the gate for a snapshot.
func (g *writeGate) shut(now int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holds++; g.holds == 1 {
		g.since = now
		g.inFlight.Or(shutBit)
	}
}

// open ends a snapshot's hold. If it was the last, it opens the gate, and returns the writes that
// have waited and when the gate was shut.
func (g *writeGate) open() (waited []*block.Request, since int64, opened bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holds--; g.holds > 0 {
		return nil, 0, false
	}
	g.inFlight.And(^shutBit)
	waited, g.waiting = g.waiting, nil
	return waited, g.since, true
}

// takeWaiting removes and returns the waiting writes, for the caller to fail them.
func (g *writeGate) takeWaiting() (waited []*block.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	waited, g.waiting = g.waiting, nil
	return waited
}
