package blockstore

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// NodeLease is this node's right to serve, if it takes part in high availability: the leading
// metadata server renews it several times a second, and gives to other nodes what this one served
// when it has run out. While the client is bound to it, its leases on volumes end with it (R1node),
// so that the other nodes can open the volumes at once.
//
// When the node's lease lives again after it had run out, another client may be getting the
// volumes. So each volume waits for a renewal of its own lease that was sent after that
// (R1revived).
type NodeLease struct {
	c     *Client
	limit atomic.Int64 // volumes are not used after this time

	mu      sync.Mutex
	bound   bool
	until   int64
	revived int64 // when it last lived again after it had run out
}

// NodeLease returns the lease of the client's node. A client is not bound to it at first.
func (c *Client) NodeLease() *NodeLease { return &c.node }

func (n *NodeLease) init(c *Client) {
	n.c = c
	n.limit.Store(math.MaxInt64)
}

// Now returns the time on the clock that the lease is measured with. It goes on while the machine
// is suspended.
func (n *NodeLease) Now() time.Duration { return time.Duration(n.c.leaseNow()) }

// Until returns when the lease runs out.
func (n *NodeLease) Until() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(n.until)
}

// Valid reports whether the node may serve.
func (n *NodeLease) Valid() bool { return n.Now() < n.Until() }

// Bind makes the leases on volumes end with the node's.
func (n *NodeLease) Bind() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bound = true
	n.limit.Store(n.until)
}

// Unbind makes the leases on volumes last by themselves again.
func (n *NodeLease) Unbind() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now := n.c.leaseNow(); n.bound && now >= n.until {
		n.revive(now)
	}
	n.bound = false
	n.limit.Store(math.MaxInt64)
}

// Confirmed extends the lease: the leader has received what was sent at that time.
func (n *NodeLease) Confirmed(sent, hold time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	until, now := int64(sent+hold), n.c.leaseNow()
	if until <= max(n.until, now) {
		return
	}
	if n.bound && now >= n.until {
		n.revive(now)
	}
	n.until = until
	if n.bound {
		n.limit.Store(until)
	}
}

// revive has volumes wait until their leases are renewed. n.mu is held.
func (n *NodeLease) revive(now int64) {
	n.revived = now
	for _, v := range n.c.open() {
		v.lease.until.Store(0)
	}
	n.c.renewSoon()
}

// grant extends a lease on a volume, unless the renewal was sent before the node's lease last lived
// again.
func (n *NodeLease) grant(l *lease, sent, leaseMS int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if sent >= n.revived {
		l.grant(sent, leaseMS)
	}
}
