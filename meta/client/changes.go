package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"pstorage/meta/raft/requestid"
)

// change makes a call that changes the metadata. All attempts carry the same request ID.
func (c *Client) change(ctx context.Context, method string, args, reply any, opts []grpc.CallOption) error {
	request, ctx := requestid.Of(ctx), requestid.SendTerms(ctx, method)
	return c.repeat(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		var trailer metadata.MD
		var server peer.Peer // stays empty if no connection took the attempt
		sent := time.Now()
		err := conn.Invoke(request.Outgoing(ctx), method, args, reply,
			slices.Concat(opts, []grpc.CallOption{grpc.Trailer(&trailer), grpc.Peer(&server)})...)
		switch {
		case err == nil:
		case interrupted(err):
			if server.Addr != nil && !answered(err) {
				request.Unanswered(sent)
			}
		case request.InDoubt() && !requestid.Checked(trailer) && !requestid.Converges(method):
			return status.Errorf(codes.Unknown, "the outcome is unknown: a reply was lost; "+
				"check whether the change took effect (the retry failed with: %s)", status.Convert(err).Message())
		}
		return err
	})
}

// interrupted tells whether an attempt ended without a verdict on the request.
func interrupted(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.Canceled || code == codes.DeadlineExceeded
}
