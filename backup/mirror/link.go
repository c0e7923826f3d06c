package mirror

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"pstorage/backup/mirror/peerpb"
	"pstorage/internal/release"
	"pstorage/internal/retry"
	"pstorage/meta/mirrorpb"
)

const (
	// maxMessage bounds the messages in both directions. The largest is an offer with its tree.
	maxMessage     = 9 << 20
	connectTimeout = 10 * time.Second
	// callTimeout bounds a call other than a transfer. The peer may have to fence all volumes.
	callTimeout = 5 * time.Minute
	// A silent connection is probed after pingInterval, and closed after pingTimeout more.
	pingInterval = 10 * time.Second
	pingTimeout  = 10 * time.Second

	firstRetry = 100 * time.Millisecond
	maxRetry   = 2 * time.Second
)

// link is a connection to one front end of a peer.
type link struct {
	peerpb.PeerClient
	peer string

	encrypts bool // it requires encryption at rest
}

// call connects to the first address that answers. The order is random, so that a host that accepts
// connections but cannot serve them does not fail every attempt.
func (s *Site) call(p *mirrorpb.Peer, f func(*link) error) error {
	config, err := tlsConfig(p)
	if err != nil {
		return err
	}
	var state resolver.State
	for _, i := range rand.Perm(len(p.Addresses)) {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: p.Addresses[i]})
	}
	addresses := manual.NewBuilderWithScheme("peer")
	addresses.InitialState(state)
	options := []grpc.DialOption{
		grpc.WithResolvers(addresses), grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: pingTimeout}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)), grpc.WithMaxHeaderListSize(maxHeaders),
	}
	if s.Dial != nil {
		options = append(options, grpc.WithContextDialer(s.Dial))
	}
	conn, err := grpc.NewClient("peer:///"+serverName(p), options...)
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(&link{PeerClient: peerpb.NewPeerClient(conn), peer: p.Name})
}

// callPeerOf is call for the peer of a mirror.
func (s *Site) callPeerOf(ctx context.Context, m *mirrorpb.Mirror, f func(*link) error) error {
	p, err := s.findPeer(ctx, func(p *mirrorpb.Peer) bool { return p.Name == m.Peer && p.Paired })
	switch {
	case err != nil:
		return err
	case p == nil:
		return refusef("peer %s is not paired", m.Peer)
	}
	return s.call(p, f)
}

// failure marks the error of a call as the peer's.
func (l *link) failure(err error) error {
	if err == nil {
		return nil
	}
	if _, cause, ok := strings.Cut(Message(err), `desc = "transport: `); ok { // gRPC's wrapping of a failed connection
		cause = strings.TrimSuffix(strings.TrimPrefix(cause, "Error while dialing: "), `"`)
		err = status.Error(status.Code(err), cause)
	}
	return &PeerError{l.peer, err}
}

// ask makes a call that is not a transfer.
func ask[In, Out any](ctx context.Context, l *link, method func(context.Context, In, ...grpc.CallOption) (Out, error), in In) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply, err := method(ctx, in)
	return reply, l.failure(err)
}

// describe returns the peer's summary of a mirror, or nil if the peer does not have the mirror yet.
func (l *link) describe(ctx context.Context, m *mirrorpb.Mirror) (*mirrorpb.Summary, error) {
	reply, err := ask(ctx, l, l.Describe, &peerpb.Summary{Mirror: m.Id, Summary: m.Summary(), Error: m.Error})
	if err == nil && !reply.KnowsTrees {
		err = l.failure(refusef("it is %v; upgrade all of its hosts", release.ErrTooOld))
	}
	if err == nil && reply.Summary == nil && m.Base != nil {
		err = l.failure(refusef("mirror %s no longer exists there; remove it at this site too", m.Name))
	}
	l.encrypts = reply.GetRequiresEncryption()
	return reply.GetSummary(), err
}

// persist repeats an attempt while the peer is unavailable, until it has made no progress for
// Patience. A transfer learns of its progress only in the next attempt, so no single attempt uses
// up all of that time.
func (s *Site) persist(ctx context.Context, attempt func() (progressed bool, err error)) error {
	pauses, waited := retry.NewBackoff(firstRetry, maxRetry), time.Duration(0)
	for last := time.Now(); ; {
		progressed, err := attempt()
		waited, last = waited+min(time.Since(last), s.Patience/3), time.Now()
		if progressed {
			waited = 0
			pauses.Reset()
		}
		_, ofPeer := errors.AsType[*PeerError](err)
		if !ofPeer || status.Code(err) != codes.Unavailable || waited >= s.Patience || retry.Sleep(ctx, pauses.NextBackOff()) != nil {
			return err
		}
	}
}
