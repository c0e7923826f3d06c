package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"pstorage/meta/trust"
)

// Listener takes connections of nodes. Its Accept returns a *Conn each.
type Listener struct {
	inner    net.Listener
	endpoint *Endpoint
	access   trust.Access
	join     func(context.Context, *Conn)

	lobby    *lobby
	limit    atomic.Int64 // connections; 0: any number
	taken    atomic.Int64
	accepted chan accepted
	refusals Refusals

	done context.Context
	end  context.CancelCauseFunc
	all  sync.WaitGroup
}

type accepted struct {
	conn *Conn
	err  error
}

// Listen serves the protocols on inner. Machines that want to join are given to join, each on a
// goroutine of its own; the connection is closed when that returns. If it is nil, nobody can join
// here.
func (e *Endpoint) Listen(inner net.Listener, access trust.Access, join func(context.Context, *Conn)) *Listener {
	l := &Listener{inner: inner, endpoint: e, access: access.Without(trust.Join), join: join, lobby: newLobby(), accepted: make(chan accepted)}
	l.done, l.end = context.WithCancelCause(context.Background())
	l.refusals.Log, l.refusals.Told = e.Log, e.Refused
	if join != nil {
		l.access[trust.Join] = 0
	}
	l.all.Go(l.run)
	return l
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		if a.err != nil {
			return nil, a.err
		}
		return a.conn, nil
	case <-l.done.Done():
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.inner.Addr() }

// Close implements net.Listener. It returns when nobody is in a handshake or joins any more.
func (l *Listener) Close() error {
	l.end(net.ErrClosed)
	err := l.inner.Close()
	l.all.Wait()
	return err
}

func (l *Listener) run() {
	for l.done.Err() == nil {
		raw, err := l.inner.Accept()
		if err != nil {
			l.give(accepted{err: err}) // whoever accepts knows whether to go on, and when
			continue
		}
		ctx, end := context.WithCancelCause(l.done)
		g := l.lobby.enter(l.done, end)
		if g == nil {
			end(nil)
			raw.Close()
			return
		}
		l.all.Go(func() {
			defer end(nil)
			l.meet(ctx, g, raw)
		})
	}
}

// give hands over what was accepted; false: the listener is closed.
func (l *Listener) give(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.done.Done():
		return false
	}
}

// meet finds out who has connected, and hands the connection on.
func (l *Listener) meet(ctx context.Context, g *guest, raw net.Conn) {
	ctx, end := context.WithTimeout(ctx, handshakeTimeout)
	defer end()
	c, err := l.identify(ctx, g, raw)
	if err != nil {
		l.refusals.Say("connection refused", raw.RemoteAddr(), err)
		if c != nil && canBeTold(err) && l.access.Has(trust.Control) {
			g.waits(true)
			turnAway(ctx, c, err)
		}
		raw.Close()
	}
	l.lobby.known(g) // until here, it has to make room for others
	switch {
	case err != nil:
		l.lobby.leave()
	case c.Protocol == trust.Join:
		l.lobby.leave()
		l.receive(c)
	default:
		if !l.give(accepted{conn: c}) {
			c.Close()
		}
		l.lobby.leave()
	}
}

func (l *Listener) identify(ctx context.Context, g *guest, raw net.Conn) (c *Conn, err error) {
	err = within(ctx, raw, func() error {
		kind, raw, err := first(raw)
		g.waits(false)
		switch {
		case err != nil:
			return err
		case kind == tlsRecord:
			c, err = l.endpoint.answer(raw, l.access, l.take, g.waits)
		default:
			if c, err = l.endpoint.plain(raw); err == nil {
				err = l.take(c)
			}
		}
		return err
	})
	if err != nil && c != nil && !canBeTold(err) { // the time was over just then
		c.Close()
	}
	return c, err
}

// canBeTold tells whether somebody on a plain connection can be told why it is refused.
func canBeTold(err error) bool { return errors.Is(err, ErrPlain) || errors.Is(err, ErrFull) }

// receive lets a machine join.
func (l *Listener) receive(c *Conn) {
	defer c.Close()
	stop := context.AfterFunc(l.done, func() { c.abort() })
	defer stop()
	l.join(l.done, c)
}
