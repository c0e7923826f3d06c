package sim

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// Scripts about clients that move between the front ends of a shared volume (R20).

// clientConn is a client's connection to a front end, with one write.
type clientConn struct {
	closed atomic.Bool
	result chan error
}

func (c *clientConn) Abandons(*block.Request) bool    { return c.closed.Load() }
func (c *clientConn) Complete(batch []*block.Request) { c.result <- batch[0].Err }

// connects joins a connection. ID 0 is none.
func (a *actor) connects(id byte, replaces ...block.ConnectionID) *clientConn {
	return a.joins(block.Connection{ID: block.ConnectionID{id}, Replaces: replaces})
}

func (a *actor) joins(description block.Connection) *clientConn {
	c := &clientConn{result: make(chan error, 1)}
	description.Doubt = func() { c.closed.Store(true) }
	_, err := block.Join(context.Background(), a.dev, description)
	a.s.need(err)
	return c
}

// sends starts a write of the first block.
func (a *actor) sends(c *clientConn) {
	_, r := a.begin(0, blockSectors, false)
	r.Done = c
	a.dev.Submit([]*block.Request{r})
	time.Sleep(50 * time.Millisecond)
}

// pathFailure is a case of a client whose write is stuck in a front end that is cut off. The client
// writes the same block through another front end, and then the network returns.
type pathFailure struct {
	closes, replaces bool          // how the client leaves, if not silently
	after            time.Duration // when
	viaThird         bool          // the other front end forwards too
	holderLeaves     bool          // the first front end finds the lease free
}

func (f pathFailure) run(s *stage) {
	v := s.volumes[0]
	holder, first := s.attachedHost(v), s.attachedHost(v)
	second := holder
	if f.viaThird {
		second = s.attachedHost(v)
	}
	var id byte
	if f.replaces {
		id = 1
	}
	c := first.connects(id)
	first.does(first.writes(0, few...))
	s.net.freeze(first.p.host.name, true)
	first.sends(c)
	time.Sleep(f.after)
	if c.closed.Store(f.closes); f.replaces {
		second.connects(2, block.ConnectionID{id})
	}
	s.history.fence(first.number)
	second.does(second.writes(0, few...), second.flush)
	if f.holderLeaves {
		holder.closes()
	}
	s.net.freeze(first.p.host.name, false)
	first.does(func() { <-c.result }, first.reads(0, few...))
}

// failoverWithoutHolder: a write waits in a front end because the holder has died. Its client
// silently fails over to a front end that gets the lease first.
func failoverWithoutHolder(s *stage) {
	v := s.volumes[0]
	holder, first, second := s.attachedHost(v), s.attachedHost(v), s.attachedHost(v)
	c := first.connects(0)
	first.does(first.writes(0, few...))
	holder.dies(true)
	first.sends(c)
	time.Sleep(4 * time.Second)
	s.net.freeze(first.p.host.name, true)
	s.history.fence(first.number)
	second.does(second.writes(0, few...), second.flush)
	s.net.freeze(first.p.host.name, false)
	first.does(func() { <-c.result }, first.reads(0, few...))
}

// failoverFromStuckHolder: a write waits at a holder that reaches only the front end that forwarded
// it. Its client silently fails over to a front end that gets the lease.
func failoverFromStuckHolder(s *stage) {
	v := s.volumes[0]
	holder, first, second := s.attachedHost(v), s.attachedHost(v), s.attachedHost(v)
	c := first.connects(0)
	first.does(first.writes(0, few...), first.flush)
	minority := []string{holder.p.host.name, first.p.host.name}
	majority := slices.DeleteFunc(append(s.everybody(), second.p.host.name), func(name string) bool { return slices.Contains(minority, name) })
	split := func(on bool) {
		for _, name := range minority {
			s.net.isolate(name, majority, true, true, on)
		}
	}
	split(true)
	first.sends(c)
	time.Sleep(4 * time.Second)
	s.history.fence(first.number)
	second.does(second.writes(0, few...), second.flush)
	split(false)
	first.does(func() { <-c.result }, first.reads(0, few...))
}

// patientClient: a client that cannot reconnect waits while its front end is cut off, and then
// while the holder dies. Nobody else writes, so its connection must last.
func patientClient(s *stage) {
	v := s.volumes[0]
	holder, a := s.attachedHost(v), s.attachedHost(v)
	c := a.joins(block.Connection{HolderFailed: func() {}})
	succeeds := func() {
		if err := <-c.result; err != nil {
			s.wrong("the write of a client that has waited fails: %v", err)
		}
	}
	holder.does(holder.writes(0, few...))
	a.does(a.writes(0, few...))
	s.net.freeze(a.p.host.name, true)
	a.sends(c)
	time.Sleep(20 * time.Second)
	s.net.freeze(a.p.host.name, false)
	a.does(succeeds)
	time.Sleep(20 * time.Second)
	holder.dies(true)
	a.sends(c)
	a.does(succeeds)
}

// migratedAfterLoss: a guest starts after a power failure. That loss does not concern it when it
// migrates, replaces its connection, or gets the lease.
func migratedAfterLoss(s *stage) {
	v := s.volumes[1]
	old := s.attachedHost(v)
	old.does(old.writes(0, few...), old.flush, old.writes(0, few...))
	m := s.members(v, 0)
	old.dies(true)
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
	old.leave()
	flushes := func(a *actor) {
		r := &block.Request{Op: block.Flush}
		if a.does(a.writes(0, few...), func() { blocktest.Do(a.dev, r) }); r.Err != nil {
			s.wrong("a flush on %s fails: %v", a.p.host.name, r.Err)
		}
	}
	source := s.attachedHost(v)
	leave, err := block.Join(context.Background(), source.dev, block.Connection{ID: block.ConnectionID{1}})
	s.need(err)
	flushes(source)
	leave()
	next := s.attachedHost(v)
	flushes(next)
	next.connects(2, block.ConnectionID{1})
	flushes(next)
	source.connects(3, block.ConnectionID{2})
	flushes(source)
	source.closes()
	flushes(next)
}
