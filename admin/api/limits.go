package api

import (
	"context"
	"net"
	"net/http"
	"sync"

	"golang.org/x/time/rate"
)

// Limits bound the load on one server. A request over a limit is refused at once, not queued.
type Limits struct {
	Body                  int64      // bytes of a request body
	Rate                  rate.Limit // requests per second of one token
	Burst                 int        // requests that a token can send in addition after a pause
	Concurrent            int        // unanswered requests of one token
	FailureRate           rate.Limit // requests per second without a valid token, from one address
	FailureBurst          int
	Connections           int // open connections, including those of the console
	ConnectionsPerAddress int
}

// DefaultLimits are the limits that the manual states.
var DefaultLimits = Limits{Body: 64 << 10, Rate: 200, Burst: 2000, Concurrent: 128, FailureRate: 5, FailureBurst: 50,
	Connections: 768, ConnectionsPerAddress: 256}

// counters counts what is open or running, by key.
type counters struct {
	mu     sync.Mutex
	counts map[string]int
}

// add changes a count, and returns the result.
func (c *counters) add(key string, delta int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	n := c.counts[key] + delta
	if c.counts[key] = n; n == 0 {
		delete(c.counts, key)
	}
	return n
}

// maxBuckets bounds the memory of buckets.
const maxBuckets = 10_000

// buckets limits a rate by key.
type buckets struct {
	rate  rate.Limit
	burst int

	mu    sync.Mutex
	byKey map[string]*rate.Limiter
}

func (b *buckets) has(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.byKey[key] != nil
}

func (b *buckets) allow(key string) bool { return b.of(key).Allow() }

// of returns the bucket of a key, and creates it if necessary.
func (b *buckets) of(key string) *rate.Limiter {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byKey[key] == nil {
		if b.byKey == nil || len(b.byKey) == maxBuckets { // forgetting them grants each key one more burst
			b.byKey = map[string]*rate.Limiter{}
		}
		b.byKey[key] = rate.NewLimiter(b.rate, b.burst)
	}
	return b.byKey[key]
}

// allAddresses is the key that counts the connections from all addresses.
const allAddresses = "*"

// excessKey marks the context of a connection that was over a limit when it was accepted.
type excessKey struct{}

// CountConnections sets the hooks by which the API counts the connections of an HTTP server. The
// server's listeners must accept more than Limits.Connections, so that the excess can be refused.
func (a *API) CountConnections(server *http.Server) {
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		all, own := a.connections.add(allAddresses, 1), a.connections.add(hostOf(conn.RemoteAddr().String()), 1)
		return context.WithValue(ctx, excessKey{}, all > a.limits.Connections || own > a.limits.ConnectionsPerAddress)
	}
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			a.connections.add(allAddresses, -1)
			a.connections.add(hostOf(conn.RemoteAddr().String()), -1)
		}
	}
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // without a port, the result is empty
	return host
}

// admit applies the limits of a token before the leader is asked to verify it. A token that this
// server has not verified before counts against its address. The caller calls done when it has
// responded.
func (a *API) admit(token, address string) (done func(), _ *Problem) {
	key := address
	if a.requests.has(token) {
		if key = token; !a.requests.allow(token) {
			return nil, problem(rateLimited, "the token has exceeded the limit of %v requests per second", a.limits.Rate)
		}
	}
	done = func() { a.running.add(key, -1) }
	if a.running.add(key, 1) > a.limits.Concurrent {
		done()
		return nil, problem(rateLimited, "the limit of %d concurrent requests was exceeded", a.limits.Concurrent)
	}
	return done, nil
}
