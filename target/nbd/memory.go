package nbd

import (
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
)

// pressureInterval is how often stuck connections are looked for while a connection waits for
// memory.
const pressureInterval = time.Second

// memory is what all connections of a server share, beyond what each may always use. A volume gets
// no more of it than it leaves for the others, so that some is left however many volumes hang: one
// that hangs can take half, the next a quarter. The garbage collector frees buffers that are not in
// use.
type memory struct {
	pressure func() // called at intervals while a connection waits for memory that others use
	pools    [bufferClasses]sync.Pool

	mu      sync.Mutex
	free    int64
	waiting []*pendingAllocation // in order of arrival
}

// volumeMemory is how much of it the connections of one volume use. Guarded by memory.mu.
type volumeMemory struct{ used int64 }

// pendingAllocation waits for memory that other connections use.
type pendingAllocation struct {
	n            int64
	volumeMemory *volumeMemory
	granted      bool          // guarded by memory.mu
	wakeup       chan struct{} // holds one: the allocation was granted, or the connection's own share may be enough
}

func (w *pendingAllocation) wake() {
	retry.Wake(w.wakeup)
}

func newMemory(limit int64, pressure func()) *memory { return &memory{free: limit, pressure: pressure} }

// take takes n bytes for a volume. It returns false if they are not available.
func (m *memory) take(n int64, p *volumeMemory) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.grant(n, p)
}

// grant is take with mu held.
func (m *memory) grant(n int64, p *volumeMemory) bool {
	if n > m.free || p.used > 0 && p.used+n > m.free-n {
		return false
	}
	m.free -= n
	p.used += n
	return true
}

func (m *memory) give(n int64, p *volumeMemory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free += n
	p.used -= n
	m.grantPending()
}

// await grants an allocation as soon as there is enough memory.
func (m *memory) await(w *pendingAllocation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting = append(m.waiting, w)
	m.grantPending()
}

// withdraw cancels an allocation. It reports whether the allocation was granted before.
func (m *memory) withdraw(w *pendingAllocation) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !w.granted {
		m.waiting = slices.DeleteFunc(m.waiting, func(other *pendingAllocation) bool { return other == w })
	}
	return w.granted
}

// grantPending grants the allocations for which there is memory, the oldest first. One that needs
// more than there is does not hold up the others: the rest may belong to a volume that hangs. The
// caller holds mu.
func (m *memory) grantPending() {
	m.waiting = slices.DeleteFunc(m.waiting, func(w *pendingAllocation) bool {
		if w.granted = m.grant(w.n, w.volumeMemory); w.granted {
			w.wake()
		}
		return w.granted
	})
}

func (m *memory) buffer(class int) *buffer {
	if b, ok := m.pools[class].Get().(*buffer); ok {
		return b
	}
	return &buffer{data: make([]byte, classSize(class)), class: class}
}

// account is the memory of one connection.
type account struct {
	memory       *memory
	volumeMemory *volumeMemory // of its volume
	limit        int64

	mu      sync.Mutex
	freed   sync.Cond
	held    int64
	pending []*pendingAllocation
	ended   bool // get fails from now on
}

func newAccount(m *memory, p *volumeMemory, limit int64) *account {
	a := &account{memory: m, volumeMemory: p, limit: limit}
	a.freed.L = &a.mu
	return a
}

// try returns a buffer for size bytes, with one reference, or nil if the memory is not available.
func (a *account) try(size int) *buffer {
	class := classOf(size)
	n := int64(classSize(class))
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.held+n <= shareBytes:
		return a.grant(class, false)
	case a.held+n <= a.limit && a.memory.take(n, a.volumeMemory):
		return a.grant(class, true)
	}
	return nil
}

// get is try, but waits. It fails when the connection has ended.
func (a *account) get(ctx context.Context, size int) (*buffer, error) {
	class := classOf(size)
	n := int64(classSize(class))
	for {
		if err := a.awaitOwn(n); err != nil {
			return nil, err
		}
		if b := a.try(size); b != nil {
			return b, nil
		}
		granted, err := a.awaitTotal(ctx, n)
		if err != nil {
			return nil, err
		}
		if granted {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.grant(class, true), nil
		}
	}
}

// awaitOwn waits until the connection itself uses little enough.
func (a *account) awaitOwn(n int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.held+n > a.limit && !a.ended {
		a.freed.Wait()
	}
	if a.ended {
		return errDisconnect
	}
	return nil
}

// awaitTotal waits until n bytes of the shared memory are free, which it takes, or until the
// connection's own share may be enough.
func (a *account) awaitTotal(ctx context.Context, n int64) (granted bool, err error) {
	done := make(chan struct{})
	defer close(done)
	go a.memory.watchPressure(done)
	w := a.await(n)
	select {
	case <-w.wakeup:
	case <-ctx.Done():
		err = ctx.Err()
	}
	granted = a.withdraw(w)
	if granted && err != nil {
		a.memory.give(n, a.volumeMemory)
	}
	return granted, err
}

func (a *account) await(n int64) *pendingAllocation {
	w := &pendingAllocation{n: n, volumeMemory: a.volumeMemory, wakeup: make(chan struct{}, 1)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = append(a.pending, w)
	a.wakeWithinShare()
	a.memory.await(w)
	return w
}

func (a *account) withdraw(w *pendingAllocation) (granted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = slices.DeleteFunc(a.pending, func(other *pendingAllocation) bool { return other == w })
	return a.memory.withdraw(w)
}

// wakeWithinShare wakes the allocations for which the connection's own share is now enough. The
// caller holds mu.
func (a *account) wakeWithinShare() {
	for _, w := range a.pending {
		if a.held+w.n <= shareBytes {
			w.wake()
		}
	}
}

// watchPressure looks for stuck connections at intervals, until done is closed.
func (m *memory) watchPressure(done <-chan struct{}) {
	retry.Every(done, pressureInterval, nil, m.pressure)
}

func (a *account) grant(class int, charged bool) *buffer {
	b := a.memory.buffer(class)
	b.charged, b.account = charged, a
	b.refs.Store(1)
	a.held += int64(len(b.data))
	return b
}

func (a *account) put(b *buffer) {
	n := int64(len(b.data))
	if b.charged {
		a.memory.give(n, a.volumeMemory)
	}
	a.mu.Lock()
	a.held -= n
	if a.held < 0 {
		panic("nbd: more memory released than allocated")
	}
	a.freed.Broadcast()
	a.wakeWithinShare()
	a.mu.Unlock()
	b.account = nil
	a.memory.pools[b.class].Put(b)
}

func (a *account) end() {
	a.mu.Lock()
	a.ended = true
	a.freed.Broadcast()
	a.mu.Unlock()
}
