package store

import "slices"

// Knows tells whether the start with this token may have been the last one of this very store.
func (g Generation) Knows(token uint64) bool {
	return token != 0 && (token == g.Admitted || slices.Contains(g.Offered, token))
}

// TryLock does not wait.
func (g *chanMutex) TryLock() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	free := !g.held
	g.held = true
	return free
}
