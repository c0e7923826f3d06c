package blockstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// A network path that passes only small packets, or loses many, lets sessions start and pings pass.
// Then each write waits until the client gives the server up. So a server that has fallen silent
// must take as much data as a usual write has, before the client uses it again.
const (
	probeSize    = 64 << 10
	probeTimeout = 500 * time.Millisecond
)

var probeBody = make([]byte, probeSize) // sent with a ping; servers ignore it

var errProbe = errors.New("the server accepts connections, but a test transfer timed out; check its load and the network")

// probeAnswer waits for the answer to one call.
type probeAnswer chan struct{}

// CompleteCalls implements wire.Completer.
func (t probeAnswer) CompleteCalls([]*wire.Call) { close(t) }

// probe sends data to the server, and closes the session if they do not arrive.
func (s *session) probe(ctx context.Context) error {
	done := make(probeAnswer)
	call := &wire.Call{Op: wire.OpPing, Body: probeBody, Done: done}
	s.Send([]*wire.Call{call})
	timer := time.NewTimer(probeTimeout)
	defer timer.Stop()
	err := errProbe
	select {
	case <-done:
		if err = call.Err; err == nil {
			return nil
		}
	case <-timer.C:
	case <-ctx.Done():
		err = ctx.Err()
	}
	s.Close(err)
	<-s.Closed()
	return err
}

// After outageDials failed dials or probes, a session that lasts shows that the path was repaired.
// The client reports that for a while, so that the leader need not wait for the end of a hold-down.
const (
	outageDials   = 3
	regainedAfter = 10 * time.Second
	regainedUntil = 30 * time.Second
)

// regained returns the servers for RenewRequest.Regained.
func (c *Client) regained() (servers []uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, l := range c.links {
		if s := l.conn.Load(); s != nil && l.regained.Load() && time.Since(s.since) >= regainedAfter && time.Since(s.since) < regainedUntil {
			servers = append(servers, id)
		}
	}
	slices.Sort(servers)
	return servers
}

// noteFailure counts a failed dial or probe. The first is reported at once, because recovery reacts
// to the drop that follows.
func (l *link) noteFailure() {
	if l.failures.Load() == 0 {
		l.failingSince.Store(l.c.now())
		defer l.c.renewSoon()
	}
	l.failures.Add(1)
}

// unreachable returns the paths for RenewRequest.Unreachable.
func (c *Client) unreachable() (paths []*metapb.BrokenPath) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, l := range c.links {
		if l.failures.Load() > 0 {
			age := time.Duration(c.now() - l.failingSince.Load())
			paths = append(paths, &metapb.BrokenPath{Server: id, Address: l.address(), AgeMs: age.Milliseconds()})
		}
	}
	return paths
}
