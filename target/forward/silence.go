package forward

import (
	"sync"
	"sync/atomic"
	"time"
)

// The clients of a front end that was cut off or frozen may have failed over without being able to
// notify it. It must doubt them if any other front end may have written meanwhile (R20doubt). The
// holder knows that exactly (peer). If the holder has changed, the front end judges by itself
// (contact).

const (
	// minFailover is the shortest time after which a client is assumed to leave a silent front end.
	minFailover = 3 * time.Second
	// maxTakeover is the longest time from the failure of a holder to the next lease, with an
	// election.
	maxTakeover = 15 * time.Second
	// overdue is when a heartbeat counts as missing.
	overdue = heartbeatInterval * 5 / 4
)

// peer is the holder's record of a forwarding front end, across its sessions.
type peer struct {
	writes *atomic.Uint64 // of all front ends

	mu        sync.Mutex
	expected  uint64 // the value of writes if no other front end has written since lastHeard
	lastHeard time.Time
}

func (p *peer) countWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected++
	p.writes.Add(1)
}

// isOvertaken reports whether the front end has been silent for long while another one wrote.
func (p *peer) isOvertaken() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.lastHeard) >= minFailover && p.writes.Load() != p.expected
}

// hear is called when bytes arrive. It refuses them if they may have been overtaken.
func (p *peer) hear(waited time.Duration) error {
	if waited >= minFailover && p.isOvertaken() {
		return errOvertaken
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected, p.lastHeard = p.writes.Load(), time.Now()
	return nil
}

// contact is a forwarding device's record of the last holder that welcomed it.
type contact struct {
	mu        sync.Mutex
	epoch     uint64
	lastHeard time.Time
	confirmed time.Time // when it last asked the leader, and that holder still had the lease
	goodbye   bool
	waiting   time.Time // when the oldest request that it has left unanswered was first sent
}

// hear is called when bytes arrive. After a long silence they may be old, and so prove nothing.
func (c *contact) hear(time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastHeard) >= minFailover {
		return errSilent
	}
	c.lastHeard = time.Now()
	return nil
}

func (c *contact) hearGoodbye() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.goodbye = true
}

func (c *contact) confirm(epoch uint64, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if epoch == c.epoch {
		c.confirmed = asked
	}
}

// leaveUnanswered records that a session has ended with a request that was first sent at a time.
// A prompt goodbye does not count, because no client has had a reason to give up by then.
func (c *contact) leaveUnanswered(sent time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.goodbye && time.Since(sent) < minFailover {
		return
	}
	if c.waiting.IsZero() || sent.Before(c.waiting) {
		c.waiting = sent
	}
}

// takeWaiting passes what leaveUnanswered has recorded to a new session with the same holder.
func (c *contact) takeWaiting() (sent time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent, c.waiting = c.waiting, time.Time{}
	return sent
}

// gap is what a device may have missed between two holders.
type gap int

const (
	noGap        gap = iota
	missedNames      // connections may have been replaced
	missedHolder     // requests have also waited long for a new holder
	missedWrites     // clients may also have timed out, and written elsewhere
)

// resume records that the device continues under a lease, its own or a holder's.
func (c *contact) resume(epoch uint64) gap {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.gapUntil(epoch)
	if epoch != c.epoch {
		g, c.waiting = max(g, c.gapOfRequests()), time.Time{}
	}
	c.epoch, c.lastHeard, c.confirmed, c.goodbye = epoch, time.Now(), time.Now(), false
	return g
}

func (c *contact) gapUntil(epoch uint64) gap {
	silence, successor := time.Since(c.lastHeard), epoch == c.epoch+1
	// The leader was reachable while the holder was silent, so it was not this host that failed.
	holderFailed := c.confirmed.Sub(c.lastHeard) >= overdue && silence < maxTakeover
	switch {
	case epoch == c.epoch, successor && c.goodbye:
		return noGap
	case holderFailed && silence >= minFailover:
		return missedHolder
	case holderFailed:
		return missedNames
	case silence >= minFailover, !successor && time.Since(c.confirmed) >= minFailover:
		return missedWrites
	}
	return missedNames
}

// gapOfRequests judges by the requests that the last holder has left unanswered. Its heartbeats
// prove nothing about those: it may have reached neither the chunk servers nor the leader.
func (c *contact) gapOfRequests() gap {
	switch {
	case c.waiting.IsZero() || time.Since(c.waiting) < minFailover:
		return noGap
	case c.confirmed.Sub(c.waiting) >= overdue && time.Since(c.confirmed) < maxTakeover:
		return missedHolder
	}
	return missedWrites
}
