package nbd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"pstorage/blockstore/block"
)

// Identity names a connection to a server of this project, so that another connection can replace
// it. It has 16 random bytes.
type Identity [identitySize]byte

// RequestTime is how long a client waits for the answer to a request on a connection with an
// identity. Then it gives up the connection, and sends the request on another.
const RequestTime = 15 * time.Second

const (
	// heartbeatInterval is how often a server records that it runs. If it has not for suspendLimit,
	// the process was suspended, and its clients may have given up their connections.
	heartbeatInterval = time.Second
	suspendLimit      = RequestTime * 2 / 3

	identitySize = 16
	// maxReplaced is how many connections one connection may replace.
	maxReplaced = 256
)

// errReplaced ends a connection that another one of the client replaces.
var errReplaced = errors.New("the client replaced this connection")

// identifiedConn is a connection with an identity.
type identifiedConn struct {
	nc    net.Conn
	conn  *conn         // set once it transmits; guarded by Server.mu
	ended chan struct{} // closed when nothing of the connection can reach a volume any more
}

// replace answers optReplace. The data is the identity of the connection, and then those of the
// connections that it replaces.
//
// A client that has lost a connection sends the unanswered requests again on a new one. Requests of
// the old connection may still be on their way, in a socket's buffer or waiting in the server. They
// must not take effect after what the client does next. So a client that knows the identities of
// its old connections has the server end them first. The server answers when they can no longer
// touch data.
//
// The Linux kernel does not wait for that while it has other connections: it gives up a connection
// and at once sends the unanswered requests on the others. So the server does not begin a request
// from a connection with an identity once the client has closed the connection, or must have:
// because a request has taken too long (conn.overdue), or because this process was suspended
// (Server.wasSuspended).
func (n *negotiation) replace(data []byte) {
	if len(data) < identitySize || len(data)%identitySize != 0 || len(data) > (1+maxReplaced)*identitySize {
		n.refuse(repErrInvalid, "malformed connection IDs")
		return
	}
	if n.own.mine != nil {
		n.refuse(repErrInvalid, "the connection already has an ID")
		return
	}
	if !n.own.identify(Identity(data)) {
		n.refuse(repErrPolicy, "another connection has this ID")
		return
	}
	for rest := data[identitySize:]; len(rest) > 0; rest = rest[identitySize:] {
		if err := n.own.endReplaced(n.ctx, Identity(rest)); err != nil {
			n.refuse(repErrPolicy, fmt.Sprintf("the previous connection has not closed: %v", err))
			return
		}
		if Identity(rest) != n.own.as {
			n.own.replaces = append(n.own.replaces, block.ConnectionID(rest))
		}
	}
	n.reply(repAck, nil)
}

// negotiatingConn is a connection that does not transmit yet.
type negotiatingConn struct {
	server       *Server
	nc           net.Conn
	mine         *identifiedConn // nil: it has no identity
	as           Identity
	awaitsVolume bool // it waits for the volume, not for the client; guarded by Server.mu

	replaces []block.ConnectionID // earlier connections of the client, to any server
}

// opening notes whether the connection waits for its volume (yes) or for its client.
func (c *negotiatingConn) opening(yes bool) {
	c.server.mu.Lock()
	c.awaitsVolume = yes
	old := c.server.evictNegotiating()
	c.server.mu.Unlock()
	closeNegotiating(old)
}

// identify gives the connection an identity. It returns false if another connection has it.
func (c *negotiatingConn) identify(id Identity) bool {
	s := c.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.identified[id] != nil {
		return false
	}
	c.mine, c.as = &identifiedConn{nc: c.nc, ended: make(chan struct{})}, id
	s.identified[id] = c.mine
	return true
}

// endReplaced ends the connection with an identity, if there is one, and waits for its end.
func (c *negotiatingConn) endReplaced(ctx context.Context, id Identity) error {
	c.server.mu.Lock()
	other := c.server.identified[id]
	var inUse *conn
	if other != nil {
		inUse = other.conn
	}
	c.server.mu.Unlock()
	switch {
	case other == nil || other == c.mine:
		return nil
	case inUse != nil:
		inUse.fail(errReplaced)
	default:
		_ = other.nc.Close() // it ends with its next read
	}
	select {
	case <-other.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// release says that nothing of the connection can reach a volume any more.
func (c *negotiatingConn) release() {
	if c.mine == nil {
		return
	}
	c.server.mu.Lock()
	delete(c.server.identified, c.as)
	c.server.mu.Unlock()
	close(c.mine.ended)
}

// heartbeat records that the process runs. If the process was suspended before that, it first ends
// all connections with identities: requests that are still unread there may be old, and their
// clients may have sent them again.
func (s *Server) heartbeat() {
	if s.wasSuspended() {
		s.mu.Lock()
		var old []*conn
		for c := range s.conns {
			if c.named {
				old = append(old, c)
			}
		}
		s.mu.Unlock()
		for _, c := range old {
			c.fail(errGivenUp)
		}
	}
	s.lastHeartbeat.Store(int64(s.clock.Now()))
	s.mu.Lock()
	close(s.beat)
	s.beat = make(chan struct{})
	s.mu.Unlock()
	if s.ctx.Err() == nil {
		time.AfterFunc(heartbeatInterval, s.heartbeat)
	}
}

// nextHeartbeat returns a channel that is closed at the next heartbeat.
func (s *Server) nextHeartbeat() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.beat
}

// wasSuspended reports whether the process was suspended for long until just now, by a signal or
// with its host. The goroutines that read connections ask too, as they may run again before
// heartbeat does.
func (s *Server) wasSuspended() bool {
	last := s.lastHeartbeat.Load()
	return last != 0 && int64(s.clock.Now())-last >= int64(suspendLimit)
}
