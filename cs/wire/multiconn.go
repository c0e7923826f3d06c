package wire

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
)

// A busy session opens further connections, and divides its volumes among them. Each has its own
// goroutines, locks and windows on both sides. They end together: the client sends nothing after a
// call has failed on any of them, and a newer session waits for all of them (R2session).

const (
	// maxSessionConns is the most connections of one session.
	maxSessionConns = 8
	// processorsPerConn leaves processors for the front end and for the other chunk servers.
	processorsPerConn = 4
	// busyRate is the number of calls in a second that makes a session busy. One connection can
	// carry about three times as many writes.
	busyRate = 10_000
	// growthPause is how long a session waits after it could open no further connection.
	growthPause = time.Minute
	// acceptsJoins is set in aux0 of the reply to a Hello by a server that knows Hello.Joins.
	acceptsJoins = 1 << 33
)

// Growth says when and how a session opens further connections.
type Growth struct {
	Conns int // including the first
	Rate  int // calls in a second
	Dial  func(context.Context, Hello) (*Conn, error)
}

// DefaultGrowth returns the growth that suits this machine's processors.
func DefaultGrowth(dial func(context.Context, Hello) (*Conn, error)) Growth {
	return Growth{Conns: min(runtime.GOMAXPROCS(0)/processorsPerConn, maxSessionConns), Rate: busyRate, Dial: dial}
}

// multiConn is a connection's state as a part of its session.
type multiConn struct {
	hello    Hello
	accepted bool                    // the server accepts further connections
	first    atomic.Pointer[Conn]    // of the session; nil: this one
	all      atomic.Pointer[[]*Conn] // of the session; nil unless this is the first of several
	spare    atomic.Int32            // how many at the end of all carry no volume at present

	// Guarded by Conn.mu.
	growth Growth // zero once it has begun
	calls  int
	since  time.Duration // when calls was 0
}

// Grow lets the session open further connections once it is busy, if the server accepts them.
func (c *Conn) Grow(g Growth) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.multi.accepted && !c.multi.hello.Peer {
		c.multi.growth = g
	}
}

// countCalls starts the growth if it is due. mu is held.
func (c *Conn) countCalls(n int, now time.Duration) {
	m := &c.multi
	if m.calls += n; m.growth.Conns <= 1 {
		return
	}
	if now-m.since >= time.Second {
		m.calls, m.since = n, now
	}
	if m.calls >= m.growth.Rate {
		go c.runJoined(m.growth)
		m.growth = Growth{}
	}
}

// runJoined opens the further connections, and closes them with the session. The session does
// without those that cannot be opened.
func (c *Conn) runJoined(g Growth) {
	ctx, cancel := context.WithTimeout(context.Background(), HelloTimeout)
	defer cancel()
	go func() { // a dial must not outlast the session
		retry.Wait(c.closed, HelloTimeout)
		cancel()
	}()
	hello, all := c.multi.hello, []*Conn{c}
	for hello.Joins = true; len(all) < g.Conns && c.Err() == nil; {
		joined, err := g.Dial(ctx, hello)
		if err != nil {
			break
		}
		if joined.multi.first.Store(c); joined.Err() != nil {
			break
		}
		all = append(all, joined)
	}
	if len(all) == 1 {
		if retry.Wait(c.closed, growthPause) {
			c.Grow(g)
		}
		return
	}
	c.resize(all, g.Rate)
	c.multi.all.Store(&all)
	retry.Every(c.closed, time.Second, nil, func() { c.resize(all, g.Rate) })
	for _, joined := range all[1:] {
		joined.Close(c.Err())
	}
}

// resize uses one further connection for each multiple of the rate in the last second. Each
// connection commits its own groups, so more of them would only add syncs and system calls.
func (c *Conn) resize(all []*Conn, rate int) {
	calls := 0
	for _, conn := range all {
		conn.mu.Lock()
		calls, conn.multi.calls = calls+conn.multi.calls, 0
		conn.mu.Unlock()
	}
	c.multi.spare.Store(int32(max(0, len(all)-1-calls/rate)))
}

// divide sends each call over its volume's connection.
func (c *Conn) divide(calls []*Call, all []*Conn) {
	select {
	case <-c.closed: // a repeated write must not overtake its original on another connection
		c.refuse(calls)
		return
	default:
	}
	for len(calls) > 0 {
		to, n := route(calls[0], all), 1
		for n < len(calls) && route(calls[n], all) == to {
			n++
		}
		to.send(calls[:n])
		calls = calls[n:]
	}
}

// route returns the connection for a call. A ping tests the one that has waited longest, because
// the connections can take different paths through the network.
func route(call *Call, all []*Conn) *Conn {
	if call.Op == OpPing {
		c, _ := slowest(all)
		return c
	}
	const goldenRatio = 0x9e3779b97f4a7c15 // spreads IDs with any stride
	used := len(all) - int(all[0].multi.spare.Load())
	return all[(call.Chunk.File*goldenRatio>>32)*uint64(used)>>32]
}

// slowest returns the connection with the oldest unanswered request, and that request's age.
func slowest(all []*Conn) (found *Conn, age time.Duration) {
	for _, c := range all {
		if oldest := c.oldest(); found == nil || oldest > age {
			found, age = c, oldest
		}
	}
	return found, age
}
