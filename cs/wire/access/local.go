package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"pstorage/cs/wire"
	"pstorage/cs/wire/polling"
	"pstorage/internal/process"
	"pstorage/meta/trust"
)

// LocalName returns the abstract Unix socket of the chunk server that listens at a TCP address.
// Like a port, such a name belongs to one network namespace, and ends with its process.
func LocalName(address string) string { return "@pstorage-cs/" + address }

// ListenLocally accepts the connections of this host's processes to the chunk server at a TCP
// address. They authenticate like others, and then go on without encryption.
func (g *Guard) ListenLocally(address string) (net.Listener, error) {
	l, err := net.Listen("unix", LocalName(address))
	if err != nil {
		return nil, err
	}
	return g.Listen(l), nil
}

// errNotLocal means that TCP must be used instead.
var errNotLocal = errors.New("no trusted process of this host serves the address")

// connectLocally opens a session over the server's Unix socket, if the data would otherwise be
// encrypted. Any user can take an abstract name, and could relay the handshake and read what
// follows. So the listener must be root's, or this user's.
func (g *Guard) connectLocally(ctx context.Context, address string, hello wire.Hello) (*Conn, error) {
	if protocol, _ := g.protocol(address); protocol != trust.Data || isUnix(address) {
		return nil, errNotLocal
	}
	var d net.Dialer
	nc, err := d.DialContext(ctx, "unix", LocalName(address))
	if err != nil {
		return nil, errNotLocal
	}
	if user, known := process.PeerUser(nc.(*net.UnixConn)); !known || user != 0 && user != os.Geteuid() {
		return nil, errors.Join(errNotLocal, nc.Close())
	}
	proved, err := g.endpoint.Client(ctx, polling.TakeBlocking(nc), trust.DataCRC, trust.Chunks)
	if err != nil {
		return nil, localFailure(fmt.Errorf("%w: chunk server at %s: %w", wire.ErrConn, address, err))
	}
	c, err := wire.Open(ctx, proved, address, hello)
	if err != nil {
		return nil, localFailure(err)
	}
	return &Conn{Conn: c, guard: g, protocol: proved.Protocol, local: true}, nil
}

// localFailure lets TCP follow a refusal, because the address may have passed to another host.
// After a timeout, that would only double the wait for a server that hangs.
func localFailure(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return errNotLocal
}
