package access

import (
	"context"
	"net"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// frontEnds are the roles that may serve volumes, and so forward requests to each other.
const frontEnds = trust.Client | trust.Admin

// ListenForFrontEnds accepts the connections of front ends that forward requests.
func (g *Guard) ListenForFrontEnds(l net.Listener) *transport.Listener {
	return g.endpoint.Listen(l, trust.Access{trust.Data: frontEnds, trust.DataCRC: frontEnds}, nil)
}

// OpenFrontEnd protects a new connection to another front end. It closes the connection if that
// fails.
func (g *Guard) OpenFrontEnd(ctx context.Context, nc net.Conn, address string) (net.Conn, error) {
	conn, err := g.prove(ctx, nc, address, frontEnds)
	if err != nil {
		return nil, err
	}
	return conn, nil
}
