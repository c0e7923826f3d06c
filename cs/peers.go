package cs

import (
	"context"
	"fmt"
	"sync"

	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
)

// peers are the connections to other chunk servers. Rebuilds share them, and the last one to
// release a connection closes it.
type peers struct {
	hello wire.Hello
	call  opener
	life  context.Context // bounds all dials
	end   context.CancelFunc
	dials sync.WaitGroup

	mu   sync.Mutex
	open map[peerKey]*peer
}

// peerKey includes the server, because another one may have taken over its address.
type peerKey struct {
	address string
	server  uint32
}

// opener opens a session with another chunk server.
type opener func(ctx context.Context, addr string, hello wire.Hello) (*wire.Conn, error)

// dial opens a session with another chunk server.
func (s *Server) dial(ctx context.Context, addr string, hello wire.Hello) (*wire.Conn, error) {
	if s.cfg.Dial == nil {
		c, err := s.guard.Dial(ctx, addr, hello)
		return sessionOf(c, err)
	}
	nc, err := s.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrConn, err)
	}
	c, err := s.guard.Open(ctx, nc, addr, hello)
	return sessionOf(c, err)
}

func sessionOf(c *access.Conn, err error) (*wire.Conn, error) {
	if err != nil {
		return nil, err
	}
	return c.Conn, nil
}

// peer is one connection. It is being dialled until ready is closed.
type peer struct {
	ready chan struct{}
	conn  *wire.Conn
	err   error
	users int
}

func newPeers(hello wire.Hello, call opener) *peers {
	p := &peers{hello: hello, call: call, open: make(map[peerKey]*peer)}
	p.life, p.end = context.WithCancel(context.Background())
	return p
}

// get returns a connection to the chunk server at addr; server 0 stands for any. The caller gives
// it back by calling release.
func (p *peers) get(ctx context.Context, addr string, server uint32) (c *wire.Conn, release func(), err error) {
	p.mu.Lock()
	key := peerKey{addr, server}
	e := p.open[key]
	if e == nil || e.over() {
		e = &peer{ready: make(chan struct{})}
		p.open[key] = e
		p.dials.Go(func() { p.dial(e, addr, server) })
	}
	e.users++
	p.mu.Unlock()
	release = func() { p.release(key, e) }
	select {
	case <-e.ready:
		err = e.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return e.conn, release, nil
}

// dial opens the connection and its session, within wire.HelloTimeout.
func (p *peers) dial(e *peer, addr string, server uint32) {
	ctx, cancel := context.WithTimeout(p.life, wire.HelloTimeout)
	defer cancel()
	hello := p.hello
	hello.Server = server
	e.conn, e.err = p.call(ctx, addr, hello)
	close(e.ready)
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.users == 0 && e.conn != nil { // all users have given up meanwhile
		e.conn.Close(nil)
	}
}

// over reports whether the connection has failed.
func (e *peer) over() bool {
	select {
	case <-e.ready:
	default:
		return false
	}
	return e.err != nil || e.conn.Err() != nil
}

func (p *peers) release(key peerKey, e *peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.users--; e.users > 0 {
		return
	}
	if p.open[key] == e {
		delete(p.open, key)
	}
	select {
	case <-e.ready:
		if e.conn != nil {
			e.conn.Close(nil)
		}
	default: // dial closes it
	}
}

// close closes the connections that were not released.
func (p *peers) close() {
	p.end()
	p.dials.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.open {
		select {
		case <-e.ready:
			if e.conn != nil {
				e.conn.Close(nil)
			}
		default:
		}
	}
}
