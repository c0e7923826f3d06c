package fsm

import "sync"

// databaseLock keeps the database open while it is in use. Unlike a sync.RWMutex, it admits readers
// while a writer waits, because views can be nested. The writers, Close and Restore, do not starve:
// only a leader has views open all the time.
type databaseLock struct {
	mu      sync.Mutex // held throughout by a writer
	readers int
	idle    sync.Cond
}

func newDatabaseLock() *databaseLock {
	l := new(databaseLock)
	l.idle.L = &l.mu
	return l
}

// RLock waits only for a writer that has the lock.
func (l *databaseLock) RLock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readers++
}

// RUnlock undoes one RLock.
func (l *databaseLock) RUnlock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readers--; l.readers == 0 {
		l.idle.Broadcast()
	}
}

// Lock waits until there is no reader.
func (l *databaseLock) Lock() {
	l.mu.Lock()
	for l.readers > 0 {
		l.idle.Wait()
	}
}

// Unlock undoes Lock.
func (l *databaseLock) Unlock() { l.mu.Unlock() }
