package store

import "sync"

// chanMutex is a mutex that may be held for long, even while other servers are asked
// (ClearUnverified). Goroutines wait for it on a channel, which lets virtual time go on
// (testing/synctest). The zero value is unlocked.
type chanMutex struct {
	mu   sync.Mutex
	held bool
	wait chan struct{} // closed by Unlock; nil: no goroutine waits
}

func (g *chanMutex) Lock() {
	for {
		g.mu.Lock()
		if !g.held {
			g.held = true
			g.mu.Unlock()
			return
		}
		if g.wait == nil {
			g.wait = make(chan struct{})
		}
		wait := g.wait
		g.mu.Unlock()
		<-wait
	}
}

func (g *chanMutex) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.held {
		panic("unlock of a chanMutex that is not locked")
	}
	g.held = false
	if g.wait != nil {
		close(g.wait)
		g.wait = nil
	}
}
