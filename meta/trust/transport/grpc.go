package transport

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"pstorage/meta/trust"
)

// errForeignConn: a gRPC server serves another listener than one of Endpoint.Listen.
var errForeignConn = errors.New("the connection was not accepted by an authenticating listener")

// authInfo is what gRPC keeps of the handshake.
type authInfo struct {
	credentials.CommonAuthInfo
	peer trust.Identity
}

// AuthType implements credentials.AuthInfo.
func (authInfo) AuthType() string { return "pstorage" }

func infoOf(c *Conn) authInfo {
	level := credentials.PrivacyAndIntegrity
	if c.tls == nil {
		level = credentials.NoSecurity
	}
	return authInfo{credentials.CommonAuthInfo{SecurityLevel: level}, c.Peer}
}

// PeerOf returns who has sent the request that a gRPC handler has the context of; false if the
// connection is plain.
func PeerOf(ctx context.Context) (trust.Identity, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return trust.Identity{}, false
	}
	info, ok := p.AuthInfo.(authInfo)
	return info.peer, ok && info.SecurityLevel == credentials.PrivacyAndIntegrity
}

// GRPC returns the credentials for a gRPC server on a listener of the endpoint, and for clients
// that call servers with one of the roles.
func (e *Endpoint) GRPC(roles trust.Roles) credentials.TransportCredentials {
	return &grpcCredentials{e, roles}
}

type grpcCredentials struct {
	endpoint *Endpoint
	roles    trust.Roles
}

// ClientHandshake implements credentials.TransportCredentials.
func (g *grpcCredentials) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, err := g.endpoint.Client(ctx, raw, trust.Control, g.roles)
	if err != nil {
		return nil, nil, err
	}
	return c, infoOf(c), nil
}

// ServerHandshake implements credentials.TransportCredentials. The listener has done the work.
func (g *grpcCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := raw.(*Conn)
	if !ok {
		return nil, nil, errForeignConn
	}
	return c, infoOf(c), nil
}

// Info implements credentials.TransportCredentials.
func (g *grpcCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (g *grpcCredentials) Clone() credentials.TransportCredentials { c := *g; return &c }

// OverrideServerName implements credentials.TransportCredentials. Names of servers do not matter.
func (g *grpcCredentials) OverrideServerName(string) error { return nil }
