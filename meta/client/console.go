package client

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/meta/trust/transport"
)

// UserHeader is the header of a call that names the user of the web console for whom it is made. It
// is for the log of events, and gives no rights.
const UserHeader = "pstorage-user"

// TokenHeader names the API token for which a call is made. Like UserHeader, it gives no rights.
const TokenHeader = "pstorage-token"

// WithEndpoint makes the client prove the identity that an endpoint has, in place of this
// machine's. Whoever owns the endpoint renews its certificate.
func WithEndpoint(e *transport.Endpoint) Option {
	return func(c *Client) { c.node = &member{Endpoint: e} }
}

// WithUser names a user of the web console in every call. The name is in printable ASCII.
func WithUser(name string) Option {
	return WithDialOptions(grpc.WithPerRPCCredentials(madeFor(name)))
}

// madeFor is a header that goes with every call and stream.
type madeFor string

func (m madeFor) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{UserHeader: string(m)}, nil
}

func (madeFor) RequireTransportSecurity() bool { return false }
