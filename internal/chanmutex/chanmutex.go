// Package chanmutex has a mutex that may be held for long, even during calls to other servers.
// Goroutines wait for it on a channel, so they can give up, and virtual time (testing/synctest)
// advances meanwhile.
package chanmutex

import (
	"context"
	"slices"
	"sync"
)

// Mutex is granted in the order of arrival. The zero value is unlocked.
type Mutex struct {
	mu      sync.Mutex
	held    bool
	waiters []chan struct{} // closing one hands the mutex over
}

// Lock waits for the mutex.
func (m *Mutex) Lock() { _ = m.LockContext(context.Background()) } // that context never ends

// LockContext waits for the mutex, or returns the error of ctx if that ends first.
func (m *Mutex) LockContext(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.held {
		m.held = true
		return nil
	}
	granted := make(chan struct{})
	m.waiters = append(m.waiters, granted)
	m.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	m.mu.Lock()
	if i := slices.Index(m.waiters, granted); i >= 0 {
		m.waiters = slices.Delete(m.waiters, i, i+1)
		return ctx.Err()
	}
	return nil
}

// TryLock takes the mutex if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.held
	m.held = true
	return free
}

// Unlock releases the mutex, which must be locked.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.held:
		panic("chanmutex: unlock of an unlocked mutex")
	case len(m.waiters) == 0:
		m.held, m.waiters = false, nil
	default:
		close(m.waiters[0])
		m.waiters = m.waiters[1:]
	}
}
