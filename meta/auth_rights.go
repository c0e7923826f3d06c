package meta

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// The roles that may send a request. One of them is enough.
const (
	mayLook       = trust.Everything
	mayUse        = trust.Client | trust.Admin
	mayChange     = trust.Admin
	mayAddServers = trust.Chunks | trust.Admin
	runsDaemons   = trust.Metadata | trust.Chunks | trust.Client
)

// permitted checks whether the caller may send a request. A caller on a plain connection has not
// proved its identity, and may send all requests; there are plain connections only as long as the
// cluster is not closed.
func permitted(ctx context.Context, method string) error {
	peer, proven := transport.PeerOf(ctx)
	if !proven {
		return nil
	}
	row, served := callTable[method]
	switch {
	case !served:
		return status.Errorf(codes.PermissionDenied, "no role is permitted to call %s", method)
	case !peer.Roles.Any(row.roles):
		return status.Errorf(codes.PermissionDenied,
			"%v is not permitted to do this: it has the roles %v and needs one of %v (list-nodes shows the roles of all hosts)", peer, peer.Roles, row.roles)
	}
	return nil
}

// permitted logs who may not send a request.
func (s *Server) permitted(ctx context.Context, method string) error {
	return s.logRefusal(ctx, permitted(ctx, method))
}

func (s *Server) logRefusal(ctx context.Context, err error) error {
	if caller, known := grpcpeer.FromContext(ctx); status.Code(err) == codes.PermissionDenied && known {
		s.refusals.Say("request refused", caller.Addr, err)
	}
	return err
}

func (s *Server) authorize(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := s.permitted(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	s.copies.tracker(ctx)()
	if err := s.checkClaims(ctx, req); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (s *Server) authorizeStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := s.permitted(stream.Context(), info.FullMethod); err != nil {
		return err
	}
	defer s.unauthenticated.enter(stream.Context())()
	markSeen := s.copies.tracker(stream.Context())
	markSeen()
	return handler(srv, &claimStream{ServerStream: &trackedStream{stream, markSeen}, server: s})
}
