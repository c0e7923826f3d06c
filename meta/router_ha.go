package meta

import (
	"context"

	"google.golang.org/grpc"

	"pstorage/meta/ha"
	"pstorage/meta/hapb"
)

// haRouter passes requests about high availability to the leader on this server. If another server
// leads, it answers with that one's address.
type haRouter struct {
	hapb.UnimplementedHAServer
	server *Server
}

func routeHA[In, Out any](ctx context.Context, s *Server, in *In, call func(*ha.Service, context.Context, *In) (*Out, error)) (*Out, error) {
	l := s.leader.Load()
	if l == nil {
		return nil, s.notLeader()
	}
	return call(l.ha, ctx, in)
}

func (r *haRouter) Attend(stream grpc.BidiStreamingServer[hapb.FromNode, hapb.ToNode]) error {
	l := r.server.leader.Load()
	if l == nil {
		return r.server.notLeader()
	}
	return l.ha.Attend(stream)
}

func (r *haRouter) Join(ctx context.Context, in *hapb.JoinRequest) (*hapb.Node, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).Join)
}

func (r *haRouter) Leave(ctx context.Context, in *hapb.LeaveRequest) (*hapb.LeaveReply, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).Leave)
}

func (r *haRouter) Drain(ctx context.Context, in *hapb.DrainRequest) (*hapb.Node, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).Drain)
}

func (r *haRouter) Status(ctx context.Context, in *hapb.StatusRequest) (*hapb.StatusReply, error) {
	reply, err := routeHA(ctx, r.server, in, (*ha.Service).Status)
	if err == nil {
		reply.Leader = r.server.ClientAddr()
	}
	return reply, err
}

func (r *haRouter) SetResource(ctx context.Context, in *hapb.SetResourceRequest) (*hapb.Resource, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).SetResource)
}

func (r *haRouter) DeleteResource(ctx context.Context, in *hapb.DeleteResourceRequest) (*hapb.DeleteResourceReply, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).DeleteResource)
}

func (r *haRouter) Move(ctx context.Context, in *hapb.MoveRequest) (*hapb.Resource, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).Move)
}

func (r *haRouter) CleanupBroken(ctx context.Context, in *hapb.CleanupBrokenRequest) (*hapb.CleanupBrokenReply, error) {
	return routeHA(ctx, r.server, in, (*ha.Service).CleanupBroken)
}
