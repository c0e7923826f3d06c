package meta

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"pstorage/meta/client"
	"pstorage/meta/raft/position"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// checkClusterUnary refuses a call that is meant for another cluster. Clusters have volumes and
// servers of the same names and numbers, so a call to a wrong address could change the wrong one.
func (s *Server) checkClusterUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := s.checkCluster(ctx); err != nil {
		return nil, err
	}
	if err := s.receive(ctx); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (s *Server) checkClusterStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := s.checkCluster(stream.Context()); err != nil {
		return err
	}
	if err := s.receive(stream.Context()); err != nil {
		return err
	}
	return handler(srv, stream)
}

// checkCluster compares the names, if the caller gives one.
func (s *Server) checkCluster(ctx context.Context) error {
	for _, name := range metadata.ValueFromIncomingContext(ctx, client.ClusterHeader) {
		if name != s.identity.Cluster {
			return status.Errorf(codes.InvalidArgument, "the metadata server at %s belongs to cluster %s, not %s", s.ClientAddr(), s.identity.Cluster, name)
		}
	}
	return nil
}

// receive handles a caller's claim of what it has seen committed. A leader that misses some of it
// should not have been elected, so it stops leading, and answers nothing. Of nodes, only metadata
// servers and chunk servers keep such a record; claims of others are ignored, or any of them could
// depose a leader.
func (s *Server) receive(ctx context.Context) error {
	if peer, proven := transport.PeerOf(ctx); proven && !peer.Roles.Any(trust.Metadata|trust.Chunks) {
		return nil
	}
	if slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, position.Header), s.prover.ReceiveFromCaller) {
		return s.notLeader()
	}
	return nil
}
