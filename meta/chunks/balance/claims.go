package balance

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// reportDelay is how long written data takes to appear in a heartbeat.
	reportDelay = 2 * time.Second
	// pauseLifetime is how long work counts as paused after a refusal. Paused work asks more often.
	pauseLifetime = 10 * time.Second
)

// AllServers stands for a server in a claim whose data may go to any of them.
const AllServers = 0

// Work names a kind of background work in messages.
type Work string

// The kinds of background work.
const (
	Rebuilding  Work = "the rebuild of missing replicas or shards"
	Draining    Work = "the removal of chunk servers"
	Rebalancing Work = "rebalancing"
	Converting  Work = "packing or unpacking"
	Flattening  Work = "flattening"
	Importing   Work = "restores, imports or incoming mirrors"
)

// Claims has the space that work in flight will take and heartbeats do not show yet, and the work
// that has paused for lack of space. It exists only in the leader's memory, and its zero value is
// ready for use. Its lock comes after all others.
type Claims struct {
	mu      sync.Mutex
	pending map[uint32]uint64 // by server
	written []written         // oldest first; included in pending
	paused  map[Work]time.Time
	wanted  map[uint32]time.Time // servers whose space paused work waits for
}

type written struct {
	server uint32
	bytes  uint64
	at     time.Time
}

// Take claims bytes on a server. The caller calls done once, with the bytes that it has written.
func (c *Claims) Take(server uint32, bytes uint64) (done func(used uint64)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		c.pending = map[uint32]uint64{}
	}
	c.pending[server] += bytes
	return func(used uint64) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pending[server] += used - bytes
		c.written = append(c.written, written{server, used, time.Now()})
	}
}

// Apply charges a fleet with the claims, and marks the servers that paused work waits for.
func (c *Claims) Apply(f Fleet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(c.written) > 0 && time.Since(c.written[0].at) >= reportDelay; c.written = c.written[1:] {
		c.pending[c.written[0].server] -= c.written[0].bytes
	}
	onDisk := map[uint64]uint64{}
	for id, s := range f {
		onDisk[s.Disk] += c.pending[id]
	}
	for id, s := range f {
		if s.Pending = c.pending[id]; s.Disk != 0 {
			s.Pending = onDisk[s.Disk]
		}
		s.Pending += c.pending[AllServers]
		s.Wanted = time.Since(c.wanted[id]) < pauseLifetime || time.Since(c.wanted[AllServers]) < pauseLifetime
	}
}

// Pause notes that work waits for space on one of some servers.
func (c *Claims) Pause(w Work, servers ...uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.paused == nil {
		c.paused, c.wanted = map[Work]time.Time{}, map[uint32]time.Time{}
	}
	now := time.Now()
	c.paused[w] = now
	for _, s := range servers {
		c.wanted[s] = now
	}
}

// Paused returns the kinds of work that wait for space.
func (c *Claims) Paused() []Work {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.paused, func(_ Work, at time.Time) bool { return time.Since(at) >= pauseLifetime })
	return slices.Sorted(maps.Keys(c.paused))
}
