package forward

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
	"pstorage/target/forward/forwardpb"
)

// relayTo returns a relay whose connections lead to a handler, and their far ends.
func relayTo(t *testing.T, h RelayHandler) (*Relay, chan net.Conn) {
	owner, accepted := &Relay{}, make(chan net.Conn, 100)
	owner.Handle(h)
	t.Cleanup(func() { time.Sleep(time.Minute) }) // idle connections close
	return &Relay{dial: func(session context.Context, _ string) (*stream, error) {
		near, far := net.Pipe()
		context.AfterFunc(session, func() { _ = near.Close() })
		accepted <- far
		go func() {
			if peer := newStream(far); readFrame(peer.in, maxGreeting, &forwardpb.Hello{}) == nil {
				owner.serve(session, peer)
			}
		}()
		return newStream(near), nil
	}}, accepted
}

var aCommand = &forwardpb.Relayed{Kind: forwardpb.Relayed_COMMAND}

func TestALostReplyIsReportedOnlyAfterTheRequestHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expiry := make(chan time.Time, 1)
		var accepted chan net.Conn
		relay, accepted := relayTo(t, func(_ context.Context, _ *forwardpb.Relayed, expires time.Time) *forwardpb.RelayReply {
			expiry <- expires
			_ = (<-accepted).Close()
			return &forwardpb.RelayReply{}
		})
		if _, err := relay.Send(t.Context(), "owner:1", aCommand); err == nil || !time.Now().After(<-expiry) {
			t.Errorf("the sender got %v while the request could still begin", err)
		}
	})
}

func TestRelayedRequestsShareFewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relay, accepted := relayTo(t, func(context.Context, *forwardpb.Relayed, time.Time) *forwardpb.RelayReply {
			time.Sleep(time.Millisecond)
			return &forwardpb.RelayReply{Status: 1}
		})
		var all sync.WaitGroup
		for range 1000 {
			all.Go(func() {
				if reply, err := relay.Send(t.Context(), "owner:1", aCommand); reply.GetStatus() != 1 {
					t.Error(reply, err)
				}
			})
		}
		if all.Wait(); len(accepted) > maxRelays {
			t.Errorf("%d connections", len(accepted))
		}
		for len(accepted) > 0 {
			_ = (<-accepted).Close()
		}
		if reply, err := relay.Send(t.Context(), "owner:1", aCommand); reply.GetRefusal() == "" {
			t.Errorf("a request that was never sent is not known to be refused: %v", err)
		}
	})
}

// closedCluster answers renewals once it is allowed to, and says that it requires authentication.
type closedCluster struct {
	metapb.MetaClient
	answers chan struct{}
}

func (c closedCluster) Renew(ctx context.Context, _ *metapb.RenewRequest, _ ...grpc.CallOption) (*metapb.RenewReply, error) {
	select {
	case <-c.answers:
		return &metapb.RenewReply{Protection: &metapb.Protection{Mark: 1, Mode: uint32(transport.Closed)}}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestARelayWithoutVolumesLearnsThatAuthenticationIsRequired(t *testing.T) {
	meta := closedCluster{answers: make(chan struct{})}
	owner, unauthenticated := newHost(t, meta, "owner"), newHost(t, meta, "other")
	owner.Relay().Handle(func(context.Context, *forwardpb.Relayed, time.Time) *forwardpb.RelayReply {
		t.Error("a request of an unauthenticated client is executed")
		return &forwardpb.RelayReply{}
	})
	await := func(what string, holds func() bool) {
		eventually.Succeeds(t, time.Minute, func() error {
			if !holds() {
				return errors.New(what)
			}
			return nil
		})
		_, _ = unauthenticated.Relay().Send(t.Context(), owner.Relay().Address(), aCommand)
	}
	await("the node does not listen", func() bool { return owner.Relay().Address() != "" })
	close(meta.answers)
	await("the node has not asked", func() bool { return owner.cfg.Client.Guard().Rules().Mode == transport.Closed })
}
