package forward

import (
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// maxNames limits a list of connection IDs, so that it fits into a greeting.
const maxNames = 200

// names is a list of connection IDs, the oldest first.
type names []block.ConnectionID

// with returns a new list that also has some IDs, and lacks the oldest ones beyond maxNames.
func (n names) with(ids ...block.ConnectionID) names {
	n = slices.Concat(n.without(ids), ids)
	return n[max(0, len(n)-maxNames):]
}

func (n names) without(ids names) names {
	return slices.DeleteFunc(slices.Clone(n), func(id block.ConnectionID) bool { return slices.Contains(ids, id) })
}

func (n names) encode() (b []byte) {
	for _, id := range n {
		b = append(b, id[:]...)
	}
	return b
}

func decodeNames(b []byte) (n names) {
	const size = len(block.ConnectionID{})
	for ; len(b) >= size && len(n) < maxNames; b = b[size:] {
		n = append(n, block.ConnectionID(b))
	}
	return n
}

// clients tracks the connections to one volume at this front end. A device passes it on to the
// volume when it gets the lease.
type clients struct {
	doubted   atomic.Int32 // joined connections whose requests have to be checked
	observers observers

	mu       sync.Mutex
	joined   []*connection
	known    names  // connections whose clients get every loss reported that concerns them
	replaced names  // at any front end
	revision uint64 // rises when replaced gets a new ID
}

type connection struct {
	block.Connection
	doubted bool
	left    chan struct{}
}

func (c *connection) isNamed() bool { return c.ID != block.ConnectionID{} }

// join registers a connection, and ends it if it was replaced before it got here.
func (cs *clients) join(description block.Connection) (leave func()) {
	c := &connection{Connection: description, left: make(chan struct{})}
	cs.mu.Lock()
	if cs.joined = append(cs.joined, c); c.isNamed() {
		cs.known = cs.known.with(c.ID)
	}
	cs.mu.Unlock()
	cs.doubt(cs.isReplaced)
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.joined = slices.DeleteFunc(cs.joined, func(o *connection) bool { return o == c })
		if close(c.left); c.doubted {
			cs.doubted.Add(-1)
		}
	}
}

// isReplaced is called with mu held.
func (cs *clients) isReplaced(c *connection) bool {
	return c.isNamed() && slices.Contains(cs.replaced, c.ID)
}

// doubt notifies and returns the connections that match.
func (cs *clients) doubt(match func(*connection) bool) []*connection {
	matched := cs.markDoubted(match)
	for _, c := range matched {
		c.Doubt()
	}
	return matched
}

// reportHolderFailure doubts all connections, except those that handle the failure themselves.
func (cs *clients) reportHolderFailure() {
	for _, c := range cs.markDoubted(anyConnection) {
		if c.HolderFailed != nil {
			c.HolderFailed()
		} else {
			c.Doubt()
		}
	}
}

func anyConnection(*connection) bool { return true }

func (cs *clients) markDoubted(match func(*connection) bool) (matched []*connection) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.joined {
		if !match(c) {
			continue
		}
		if matched = append(matched, c); !c.doubted {
			c.doubted = true
			cs.doubted.Add(1)
		}
	}
	return matched
}

// replace records that connections were replaced. It ends and returns those that are joined here.
func (cs *clients) replace(ids names) []*connection {
	cs.mu.Lock()
	if len(ids.without(cs.replaced)) > 0 {
		cs.replaced = cs.replaced.with(ids...)
		cs.revision++
	}
	cs.mu.Unlock()
	return cs.doubt(func(c *connection) bool { return c.isNamed() && slices.Contains(ids, c.ID) })
}

func (cs *clients) replacements() (ids names, revision uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.replaced, cs.revision
}

// joinedNames returns the IDs of the current connections.
func (cs *clients) joinedNames() (ids names) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.joined {
		if c.isNamed() {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// introduce records connections of a front end that forwards to this one.
func (cs *clients) introduce(ids names) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.known = cs.known.with(ids...)
}

// knows reports whether all of these connections have used the volume here. A client that replaces
// only those is not affected by losses from before the volume was opened.
func (cs *clients) knows(ids names) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(ids.without(cs.known)) == 0
}
