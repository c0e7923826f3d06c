package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// Invoke makes a unary call, and repeats it until a leader has answered or the context has ended.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if requestid.Covers(method) {
		return reason.Restore(c.change(ctx, method, args, reply, opts))
	}
	return reason.Restore(c.repeat(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, method, args, reply, opts...)
	}))
}

// repeat makes one attempt after the other. It follows a hint at once, and pauses after each full
// round.
func (c *Client) repeat(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
	defer c.watchSilence(ctx)()
	backoff, hops := retry.NewBackoff(firstPause, lastPause), 0
	for {
		address := c.Leader()
		conn, err := c.conn(address)
		if err != nil {
			return err
		}
		leader, err := c.attempt(ctx, address, func(ctx context.Context) error {
			if err := c.checkLevel(ctx, conn); err != nil {
				return err
			}
			return call(ctx, conn)
		})
		switch {
		case status.Code(err) == codes.Unavailable:
			if refused := c.refusals.refused(address); refused != nil {
				return refused
			}
			if !answered(err) {
				c.suspect(address)
			}
		case err == nil:
			c.answeredBy(address)
			return nil
		default:
			// The server's gRPC transport can report the deadline before the context has ended.
			if ctx.Err() != nil || status.Code(err) == codes.DeadlineExceeded && !answered(err) {
				c.missed(address, "") // the server may never answer, so the next call begins elsewhere
			}
			return err
		}
		hint, follower := notLeader(err)
		if leader != "" {
			hint = leader
		}
		var wrapped bool
		if follower || !answered(err) {
			wrapped = c.missed(address, hint)
		} else {
			wrapped = true // the leader itself has answered: not now
		}
		if hops++; !wrapped && hops < maxLearned {
			continue
		}
		if retry.Sleep(ctx, jitter(backoff.NextBackOff())) != nil {
			return gaveUp(ctx, err)
		}
		hops = 0
	}
}

func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }

// gaveUp returns an error with the servers' last reason, since the expired deadline alone explains
// nothing.
func gaveUp(ctx context.Context, last error) error {
	code := codes.Unavailable
	if errors.Is(ctx.Err(), context.Canceled) {
		code = codes.Canceled
	}
	err := status.Errorf(code, "%s; gave up: %v", status.Convert(last).Message(), ctx.Err())
	if answered(last) {
		return reason.Keep(err, errors.Join(last, reason.ErrAnswered))
	}
	return err
}

// notLeader tells whether an error comes from a server that does not lead, and which one does, as
// far as it knows.
func notLeader(err error) (leader string, is bool) {
	for _, d := range status.Convert(err).Details() {
		if n, ok := d.(*metapb.NotLeader); ok {
			return n.Leader, true
		}
	}
	return "", false
}

// answered tells the error of a server, which has a detail, from that of a failed connection.
func answered(err error) bool { return len(status.Convert(err).Details()) > 0 }

// NewStream opens a stream at the last known leader. If that fails, it tries the server that the
// error names, or the next one.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	address := c.Leader()
	conn, err := c.conn(address)
	if err != nil {
		return nil, err
	}
	s, err := c.newStream(ctx, address, func(ctx context.Context) (grpc.ClientStream, error) {
		if err := c.checkLevel(ctx, conn); err != nil {
			return nil, err
		}
		return conn.NewStream(ctx, desc, method, opts...)
	})
	if err != nil {
		c.missed(address, "")
		c.suspect(address)
		return nil, err
	}
	return s, nil
}
