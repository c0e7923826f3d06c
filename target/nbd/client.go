package nbd

import (
	"context"
	"net"
	"net/netip"
)

// Client describes the client of a connection.
type Client struct {
	Address     netip.Addr // not valid: it has connected through a unix socket
	Certificate string     // common name of the certificate that it has shown; empty: none
}

type clientKey struct{}

// WithClient returns a context for calls of a catalog on behalf of a client.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

type localKey struct{}

// LocalAddress returns the server's address that the client of a call has connected to. It is not
// valid for a unix socket.
func LocalAddress(ctx context.Context) netip.AddrPort {
	tcp, ok := ctx.Value(localKey{}).(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(tcp.AddrPort().Addr().Unmap(), tcp.AddrPort().Port())
}

// ClientOf returns the client on whose behalf a catalog is called. The server names it in each of
// its calls.
func ClientOf(ctx context.Context) (c Client, ok bool) {
	c, ok = ctx.Value(clientKey{}).(Client)
	return c, ok
}

// clientAt returns the client of a connection that is not encrypted.
func clientAt(nc net.Conn) (c Client) {
	if tcp, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		c.Address = tcp.AddrPort().Addr().Unmap()
	}
	return c
}
