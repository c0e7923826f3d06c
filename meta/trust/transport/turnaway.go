package transport

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Limits of what is read of a client that is turned away.
const (
	maxTurnedAwayHeaders = 8 << 10
	maxTurnedAwayMessage = 1 << 10
	maxTurnedAwayStreams = 4
)

var errTurnedAway = status.Error(codes.Unauthenticated, "this cluster requires authentication; run pstorage auth-node on this host to join it")

// turnAway answers the calls of a plain gRPC client with the reason why they are not served, until
// the client goes or the context ends. So those of a release that knows nothing of credentials have
// something to show, too. No call gets at a service: there is none.
func turnAway(ctx context.Context, c *Conn, why error) {
	told := errTurnedAway
	if errors.Is(why, ErrFull) {
		told = status.Error(codes.Unavailable, ErrFull.Error())
	}
	server := grpc.NewServer(
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error { return told }),
		grpc.MaxHeaderListSize(maxTurnedAwayHeaders), grpc.MaxRecvMsgSize(maxTurnedAwayMessage), grpc.MaxConcurrentStreams(maxTurnedAwayStreams))
	defer server.Stop()
	stop := context.AfterFunc(ctx, server.Stop)
	defer stop()
	_ = server.Serve(&only{Conn: c, closed: make(chan struct{})})
}

// only is a connection, and a listener that accepts it and nothing else, for as long as it is open.
type only struct {
	net.Conn
	taken  sync.Once
	once   sync.Once
	closed chan struct{}
}

// Accept implements net.Listener.
func (o *only) Accept() (c net.Conn, err error) {
	o.taken.Do(func() { c = o })
	if c != nil {
		return c, nil
	}
	<-o.closed
	return nil, net.ErrClosed
}

// Addr implements net.Listener.
func (o *only) Addr() net.Addr { return o.LocalAddr() }

// Close implements both.
func (o *only) Close() error {
	o.once.Do(func() { close(o.closed) })
	return o.Conn.Close()
}
