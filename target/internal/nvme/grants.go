package nvme

import (
	"time"
)

const (
	// maxQueues is the most I/O queues that a controller can have.
	maxQueues = 64
	// shortfallLifetime is how long the server remembers a shortfall. Linux reconnects after 10 s.
	shortfallLifetime = 2 * time.Minute
)

// grants divides the server's connections among the controllers. One half is for the admin queues
// and first I/O queues. Each controller gets a fraction of what is left of the other half, so late
// hosts get fewer queues instead of none. Server.mu guards it.
type grants struct {
	spare int // connections for further I/O queues
	// shortfalls has the number of queues with which a host has given up connecting. Linux before
	// 6.1 fails each attempt to reconnect in which it is granted more queues than it had before.
	shortfalls map[route]int
}

// route identifies the successive controllers of a host for one path.
type route struct{ host, subsystem, portal string }

// grant is a controller's share of the connections.
type grant struct {
	queues    int  // for I/O; 0: not decided yet
	highest   int  // ID of the I/O queues that have connected
	requested bool // with Set Features
}

func (c *controller) route() route { return route{c.host, c.subsystem.name, c.portal.String()} }

// grantQueues returns the number of the controller's I/O queues, which the first call decides.
// Server.mu is held.
func (c *controller) grantQueues(wanted int) int {
	if c.grant.queues > 0 {
		return c.grant.queues
	}
	all := &c.srv.grants
	n := min(wanted, maxQueues, 1+all.spare/maxQueues)
	if usable, found := all.shortfalls[c.route()]; found {
		n = min(n, usable)
	}
	all.spare -= n - 1
	c.grant.queues = n
	c.srv.acceptor.Expect(n) // Linux opens all connections before it sends the first Connect
	return n
}

// useQueue notes that a granted queue has connected. Server.mu is held.
func (c *controller) useQueue(id int) {
	if more := id - c.grant.highest; more > 0 {
		c.grant.highest = id
		c.srv.acceptor.Expect(-more)
	}
}

// returnQueues ends the grant of a controller that has ended. Server.mu is held.
func (c *controller) returnQueues() {
	s, g := c.srv, c.grant
	if g.queues == 0 {
		return
	}
	s.grants.spare += g.queues - 1
	s.acceptor.Expect(g.highest - g.queues)
	hasGivenUp := g.requested && 0 < g.highest && g.highest < g.queues && !c.registers.isShutDown()
	if !hasGivenUp {
		return
	}
	key := c.route()
	s.grants.shortfalls[key] = g.highest
	time.AfterFunc(shortfallLifetime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.grants.shortfalls, key)
	})
}
