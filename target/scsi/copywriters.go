package scsi

import "sync"

// copyWriter is an EXTENDED COPY command as seen by the logical units that it writes to. Its task
// belongs to the LU that the command was sent to, so ending the tasks of a written LU would miss
// it. Therefore each LU that it writes to lists it in LU.copyWriters while the task runs.
//
// A write begins (beginWrite) before the LU checks whether the write is allowed. A change that
// forbids writes takes effect first, and then looks for writes under way. So one of the two sees
// the other.
type copyWriter struct {
	mu      sync.Mutex // after LU.mu
	ended   bool       // it must not write any more
	writing *LU        // its device has a write of the copy, or is about to get one
	waiters []func()   // called when that write has ended
}

// registerWriter lists the copy with the LUs that it writes to.
func (c *copying) registerWriter() {
	for i := range c.segments {
		u := c.segments[i].to.lu
		u.mu.Lock()
		u.copyWriters[c] = struct{}{}
		u.mu.Unlock()
	}
}

// unregisterWriter follows registerWriter, when the task has ended.
func (c *copying) unregisterWriter() {
	c.copyWriter.endWrite()
	for i := range c.segments {
		u := c.segments[i].to.lu
		u.mu.Lock()
		delete(u.copyWriters, c)
		u.mu.Unlock()
	}
}

// beginWrite notes a write to u. It returns false if the copy was ended.
func (g *copyWriter) beginWrite(u *LU) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.ended {
		g.writing = u
	}
	return !g.ended
}

// endWrite notes that no device has a write of the copy any more.
func (g *copyWriter) endWrite() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writing = nil
	for _, f := range g.waiters {
		go f() // the caller holds locks of its transport, which f may take
	}
	g.waiters = nil
}

// stop calls done when the device of u has no write of the copy. If end is set, the copy begins no
// further write.
func (g *copyWriter) stop(u *LU, end bool, done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = g.ended || end
	if g.writing == u {
		g.waiters = append(g.waiters, done)
	} else {
		done()
	}
}

// writesBy reports whether the copy writes to an LU through a nexus that matches.
func (c *copying) writesBy(u *LU, match func(*Nexus) bool) bool {
	for i := range c.segments {
		if n := c.segments[i].to; n.lu == u && match(n) {
			return true
		}
	}
	return false
}

// stopCopies ends the copies that write to the LU through nexuses that match. It calls done when
// all writes that copies had announced before, matching or not, have left the device.
func (u *LU) stopCopies(match func(*Nexus) bool, done func()) {
	u.mu.Lock()
	left := newCountdown(1+len(u.copyWriters), done)
	for c := range u.copyWriters {
		c.copyWriter.stop(u, c.writesBy(u, match), left.done)
	}
	u.mu.Unlock()
	left.done()
}

// EndCopies ends the EXTENDED COPY commands that write to the LU, whichever LU they were sent to,
// and calls done when none of them writes any more. It does not wait. A transport that ends all
// tasks of the LU calls it too.
func (u *LU) EndCopies(done func()) { u.stopCopies(func(*Nexus) bool { return true }, done) }

// AwaitCopies returns when no EXTENDED COPY writes through a nexus that is detached. The commands
// may have been sent to other LUs, or in other sessions.
func (n *Nexus) AwaitCopies() {
	var writes sync.WaitGroup
	n.lu.mu.Lock()
	for c := range n.lu.copyWriters {
		if c.writesBy(n.lu, func(o *Nexus) bool { return o == n }) {
			writes.Add(1)
			c.copyWriter.stop(n.lu, false, writes.Done)
		}
	}
	n.lu.mu.Unlock()
	writes.Wait()
}
