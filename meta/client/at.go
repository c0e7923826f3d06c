package client

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/internal/reason"
)

// At returns a connection for calls that the server at a client address is to answer itself,
// whether it leads or not.
func (c *Client) At(address string) grpc.ClientConnInterface { return &direct{c, address} }

type direct struct {
	client  *Client
	address string
}

// Invoke implements grpc.ClientConnInterface.
func (d *direct) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	conn, err := d.client.conn(d.address)
	if err != nil {
		return err
	}
	return reason.Restore(conn.Invoke(ctx, method, args, reply, opts...))
}

// NewStream implements grpc.ClientConnInterface.
func (d *direct) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := d.client.conn(d.address)
	if err != nil {
		return nil, err
	}
	return conn.NewStream(ctx, desc, method, opts...)
}
