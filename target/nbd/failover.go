package nbd

import (
	"errors"
	"net"
	"slices"
	"sync/atomic"

	"pstorage/blockstore/block"
)

var errDoubted = errors.New("the client may have failed over to another front end")

// presence is the evidence of whether a client still waits for its requests (block.Shared).
type presence struct {
	wrote   atomic.Bool
	hungUp  atomic.Bool // it has closed the connection without NBD_CMD_DISC
	doubted atomic.Bool

	disconnected atomic.Bool // it has sent NBD_CMD_DISC
}

func (p *presence) noteBatch(batch []*block.Request) {
	if !p.wrote.Load() && slices.ContainsFunc(batch, block.Modifies) {
		p.wrote.Store(true)
	}
}

// Abandons implements block.Abandoner. A closed socket alone does not suffice, because the requests
// before an NBD_CMD_DISC must be executed.
func (c *conn) Abandons(*block.Request) bool {
	if c.ctx.Err() != nil || c.presence.hungUp.Load() {
		return true
	}
	mayFailOver := c.named || c.presence.doubted.Load()
	return mayFailOver && c.link.peerClosed()
}

// describe returns the connection as a shared device knows it.
func (c *conn) describe(id block.ConnectionID, replaces []block.ConnectionID) block.Connection {
	description := block.Connection{ID: id, Replaces: replaces, Doubt: c.doubt}
	if !c.named {
		// The client may not reconnect, so only a close counts as evidence that it has left.
		description.HolderFailed = func() { c.presence.doubted.Store(true) }
	}
	return description
}

// doubt implements block.Connection.Doubt. NBD cannot ask a client whether it is still there, and a
// client without an identity may not reconnect. Its connection therefore stays if it has never
// written, or if it is on this host, where a close cannot get lost.
func (c *conn) doubt() {
	c.presence.doubted.Store(true)
	remoteWriter := c.presence.wrote.Load() && !isLocal(c.nc)
	if c.named || remoteWriter {
		c.fail(errDoubted)
		c.cancel() // another call of fail may not have got that far
	}
}

// isLocal reports whether both ends of a connection are on this host.
func isLocal(nc net.Conn) bool {
	switch peer := nc.RemoteAddr().(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		own, ok := nc.LocalAddr().(*net.TCPAddr)
		return peer.IP.IsLoopback() || ok && peer.IP.Equal(own.IP)
	}
	return false
}
