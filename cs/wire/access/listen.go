package access

import (
	"fmt"
	"net"
	"slices"

	"pstorage/cs/wire"
	"pstorage/cs/wire/polling"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// Who may do what with a chunk server.
const (
	mayUse  = trust.Client | trust.Admin | trust.Metadata // a metadata server takes over what a client has left
	mayRead = trust.Chunks
)

// maxUnauthenticated is how many of them are named.
const maxUnauthenticated = 16

// Listen accepts connections that may be.
func (g *Guard) Listen(l net.Listener) net.Listener {
	all := mayUse | mayRead
	return g.endpoint.Listen(taken{l}, trust.Access{trust.Data: all, trust.DataCRC: all}, nil)
}

// taken is a listener whose connections are as package wire wants them.
type taken struct{ net.Listener }

// Accept implements net.Listener.
func (l taken) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return polling.TakeBlocking(nc), nil
}

// Permit tells whether the one who proved to be the other side of a connection may do what it asks
// for with its Hello.
func (g *Guard) Permit(nc net.Conn, hello *wire.Hello) error {
	c, ok := nc.(*transport.Conn)
	if !ok || c.Protocol == "" {
		return nil
	}
	need := mayUse
	if hello.Peer {
		need = mayRead
	}
	if c.Peer.Roles.Any(need) {
		return nil
	}
	return fmt.Errorf("%v has the roles %v, but one of %v is required: %w", c.Peer, c.Peer.Roles, need, trust.ErrRole)
}

// Strangers returns the hosts of those connections whose other side has not proved who it is. They
// would end if the cluster were closed.
func Strangers(conns []net.Conn) (hosts []string) {
	for _, nc := range conns {
		c, ok := nc.(*transport.Conn)
		if !ok || c.Protocol != "" {
			continue
		}
		host, _, err := net.SplitHostPort(c.RemoteAddr().String())
		if err == nil && !slices.Contains(hosts, host) && len(hosts) < maxUnauthenticated {
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return hosts
}
