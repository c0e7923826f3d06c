package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"pstorage/cs/wire"
	"pstorage/cs/wire/polling"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// Conn is a session with a chunk server.
type Conn struct {
	*wire.Conn
	guard    *Guard
	protocol string // "": plain
	since    time.Time
	local    bool // see local.go
}

// Dial opens a session with the chunk server at an address (wire.Dial). The session opens further
// connections when it is busy.
func (g *Guard) Dial(ctx context.Context, address string, hello wire.Hello) (*Conn, error) {
	c, err := g.connect(ctx, address, hello)
	if err != nil {
		return nil, err
	}
	c.Grow(wire.DefaultGrowth(func(ctx context.Context, hello wire.Hello) (*wire.Conn, error) {
		joined, err := g.connect(ctx, address, hello)
		if err != nil {
			return nil, err
		}
		return joined.Conn, nil
	}))
	return c, nil
}

func (g *Guard) connect(ctx context.Context, address string, hello wire.Hello) (*Conn, error) {
	if c, err := g.connectLocally(ctx, address, hello); !errors.Is(err, errNotLocal) {
		return c, err
	}
	network, at := wire.Network(address)
	var d net.Dialer
	nc, err := d.DialContext(ctx, network, at)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrConn, err)
	}
	return g.Open(ctx, polling.TakeBlocking(nc), address, hello)
}

// Open is Dial over a connection that was just made; it closes that if it fails.
func (g *Guard) Open(ctx context.Context, nc net.Conn, address string, hello wire.Hello) (*Conn, error) {
	out := &Conn{guard: g, since: time.Now()}
	if !isUnix(address) {
		proved, err := g.prove(ctx, nc, address, trust.Chunks)
		if err != nil {
			return nil, fmt.Errorf("%w: chunk server at %s: %w", wire.ErrConn, address, err)
		}
		nc, out.protocol = proved, proved.Protocol
	}
	var err error
	if out.Conn, err = wire.Open(ctx, nc, address, hello); err != nil {
		return nil, err
	}
	return out, nil
}

func (g *Guard) prove(ctx context.Context, nc net.Conn, address string, roles trust.Roles) (*transport.Conn, error) {
	protocol, err := g.protocol(address)
	switch {
	case err != nil:
		nc.Close()
		return nil, err
	case protocol == "":
		return g.endpoint.Plain(nc)
	}
	return g.endpoint.Client(ctx, nc, protocol, roles)
}

// protocol returns what to speak with the chunk server at an address; "": the connection is plain.
func (g *Guard) protocol(address string) (string, error) {
	now := g.now.Load()
	switch mode := g.mode(); {
	case mode == transport.Open, mode == transport.Both && !now.isSecured(address):
		return "", nil
	case mode == transport.Both:
		if _, err := g.endpoint.Node.Credentials(); errors.Is(err, trust.ErrNoCredentials) {
			return "", nil
		}
	}
	return g.endpoint.DataProtocol(), nil
}

// Outdated tells whether to replace the connection, as the next one would be made in another way:
//
//   - a plain one, as soon as both sides can prove who they are;
//   - one that is encrypted, when that is not wanted any more. The server may learn of it later,
//     and encrypts until then. So this is so once, when everybody has been notified.
func (c *Conn) Outdated() bool {
	protocol, err := c.guard.protocol(c.Addr())
	if err != nil || protocol == "" || protocol == c.protocol || isUnix(c.Addr()) || c.local {
		return false
	}
	settled := c.guard.now.Load().since.Add(settle)
	return c.protocol == "" || c.since.Before(settled) && time.Now().After(settled)
}

func isUnix(address string) bool {
	network, _ := wire.Network(address)
	return network == "unix"
}

// Protocol returns what the connection speaks, by its name in package trust; "": it is plain.
func (c *Conn) Protocol() string { return c.protocol }
