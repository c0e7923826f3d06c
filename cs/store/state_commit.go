package store

import (
	"fmt"
	"sync"

	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/internal/retry"
)

// committer makes changes of the state durable. Its goroutine gathers the changes that have come in
// during a transaction into the next one. Changes take effect in the order of submit. After a
// failed transaction, all later ones fail too, because the content of the disk is unknown.
type committer struct {
	db   disk.StateDB
	kick chan struct{} // capacity 1: there is a next batch
	quit chan struct{}
	done chan struct{}

	mu     sync.Mutex
	next   *batch
	staged *batch // the last one with staged changes
	closed bool
	err    error
	failed func(error) // called with the first error
}

// batch is one transaction. Goroutines that have submitted changes to it wait for done.
type batch struct {
	changes []disk.Change
	then    []func(error)
	done    chan struct{}
	err     error
}

func newCommitter(db disk.StateDB, failed func(error)) *committer {
	c := &committer{db: db, kick: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{}),
		failed: failed}
	go c.run()
	return c
}

// submit adds changes to the next transaction. If then is not nil, it is called with the outcome
// before any waiting goroutine is woken, and before the next transaction begins. It must not wait.
// After close, the batch fails and then is not called.
func (c *committer) submit(then func(error), changes ...disk.Change) *batch {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.add(changes)
	if then != nil {
		b.then = append(b.then, then)
	}
	retry.Wake(c.kick)
	return b
}

// add adds changes to the next batch. The caller holds c.mu.
func (c *committer) add(changes []disk.Change) *batch {
	if c.closed {
		b := &batch{done: make(chan struct{}), err: storeapi.ErrClosed}
		close(b.done)
		return b
	}
	if c.next == nil {
		c.next = &batch{done: make(chan struct{})}
	}
	c.next.changes = append(c.next.changes, changes...)
	return c.next
}

// maxStaged limits the changes that wait for a transaction, and so its need for space.
const maxStaged = 1024

// stage adds changes to the next transaction without starting it. The journal has them meanwhile.
func (c *committer) stage(changes ...disk.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.staged = c.add(changes); len(c.staged.changes) >= maxStaged {
		retry.Wake(c.kick)
	}
}

// commitStaged waits until all changes that were staged before the call are durable.
func (c *committer) commitStaged() error {
	c.mu.Lock()
	b := c.staged
	if b != nil && b == c.next {
		retry.Wake(c.kick)
	}
	c.mu.Unlock()
	if b == nil {
		return nil
	}
	return b.wait()
}

// commit submits changes and waits until they are durable.
func (c *committer) commit(changes ...disk.Change) error {
	if len(changes) == 0 {
		return nil
	}
	return c.submit(nil, changes...).wait()
}

func (b *batch) wait() error {
	<-b.done
	return b.err
}

func (c *committer) run() {
	defer close(c.done)
	for {
		select {
		case <-c.kick:
			c.runBatch()
		case <-c.quit:
			c.runBatch()
			return
		}
	}
}

func (c *committer) runBatch() {
	c.mu.Lock()
	b, err := c.next, c.err
	c.next = nil
	c.mu.Unlock()
	if b == nil {
		return
	}
	if err == nil {
		if e := c.db.Commit(b.changes); e != nil {
			err = fmt.Errorf("%w: state database: %w", storeapi.ErrIO, e)
			c.mu.Lock()
			c.err = err
			c.mu.Unlock()
			c.failed(err)
		}
	}
	b.err, b.changes = err, nil // c.staged may keep the batch
	for _, f := range b.then {
		f(err)
	}
	close(b.done)
}

// close commits the pending changes and ends the goroutine.
func (c *committer) close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	close(c.quit)
	<-c.done
	return c.db.Close()
}
