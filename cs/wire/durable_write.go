package wire

import (
	"slices"
	"sync"

	"pstorage/cs/wire/handoff"
)

// committer does the group commit of a connection. The small durable writes that have arrived
// during one commit form the next group, whatever their volumes. A group costs one write to the
// journal, and one system call for its replies.
//
// The connection's goroutine commits while the client sends nothing that would wait behind the
// sync. Otherwise the committer's own goroutine does. Either is relieved if a commit takes long.
type committer struct {
	sc   *serverConn
	team handoff.Team

	// Used only by the goroutine that owns the connection.
	received []*job
	started  bool // team is running

	mu      sync.Mutex
	changed sync.Cond
	queue   []*job
	stopped bool
}

func (r *request) isDurableWrite() bool { return r.op == OpWrite && r.flags&FlagSync != 0 }

func (c *committer) init(sc *serverConn) { c.sc, c.changed.L = sc, &c.mu }

// accepts reports whether a request is a durable write that would wait for nothing but its sync.
// Any other would delay the rest of its group.
func (c *committer) accepts(r *request) bool {
	s := c.sc.srv
	return s.groupSyncer != nil && r.isDurableWrite() && r.length < largeWrite && c.sc.refusal(r) == OK && s.isReady(r, r.length)
}

// add adds a write to the next group.
func (c *committer) add(r *request, payload []byte) error {
	j, err := c.sc.awaitJob(r)
	if err != nil {
		return err
	}
	j.fill(payload)
	c.received = append(c.received, j)
	return nil
}

// commit commits the received writes, or passes them on.
func (c *committer) commit() error {
	if len(c.received) == 0 {
		return nil
	}
	if !c.mayBlock() {
		c.pass()
		return nil
	}
	c.sc.submitPending()
	g := newGroup(c.sc)
	g.jobs, c.received = c.received, g.jobs
	return g.commit(&c.sc.pool)
}

// mayBlock reports whether the connection's goroutine should wait for the sync.
func (c *committer) mayBlock() bool {
	sc := c.sc
	alone := sc.habit.lone == loneEnough && c.received[0].only
	return (alone || sc.habit.durable == durableEnough) && !sc.pool.Tired() && len(sc.started.list) == 0
}

// pass gives the received writes to the committer's goroutine.
func (c *committer) pass() {
	if len(c.received) == 0 {
		return
	}
	c.mu.Lock()
	c.queue = append(c.queue, c.received...)
	c.mu.Unlock()
	c.changed.Signal()
	c.received = slices.Delete(c.received, 0, len(c.received))
	if !c.started {
		c.started = true
		go func() { _ = c.team.Run(c.commitQueued) }() // it ends only with errOver
	}
}

func (c *committer) commitQueued() error {
	c.mu.Lock()
	for len(c.queue) == 0 {
		if c.stopped {
			c.mu.Unlock()
			return errOver
		}
		c.changed.Wait()
	}
	g, n := newGroup(c.sc), min(len(c.queue), maxBatchWrites)
	g.jobs = append(g.jobs, c.queue[:n]...)
	c.queue = slices.Delete(c.queue, 0, n)
	c.mu.Unlock()
	return g.commit(&c.team)
}

// stop ends the committer's goroutine once it has finished all jobs.
func (c *committer) stop() {
	c.pass()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	c.changed.Signal()
}
