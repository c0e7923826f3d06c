package meta

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	grpcpeer "google.golang.org/grpc/peer"

	"pstorage/meta/hapb"
	"pstorage/meta/internal/review"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/scrubpb"
	"pstorage/meta/services/ha"
	"pstorage/meta/services/targets"
	"pstorage/meta/targetpb"
)

// registerServices registers all gRPC services. Their implementations live for one term of the
// leader, so each call looks up the current one.
func (s *Server) registerServices() {
	route(s, metapb.Meta_ServiceDesc, func(l *leading) metapb.MetaServer { return metaService{l.Leader, l.members, s} }, "Members")
	route(s, metapb.Attachments_ServiceDesc, func(l *leading) metapb.AttachmentsServer { return l.Leader })
	route(s, metapb.Automation_ServiceDesc, func(l *leading) metapb.AutomationServer { return automationService{l.Leader, l.members.t} })
	route(s, metapb.Backups_ServiceDesc, func(l *leading) metapb.BackupsServer { return l.backups })
	route(s, metapb.Captures_ServiceDesc, func(l *leading) metapb.CapturesServer { return l.Leader })
	route(s, metapb.ChunkServers_ServiceDesc, func(l *leading) metapb.ChunkServersServer { return chunkServersService{l} })
	route(s, metapb.Console_ServiceDesc, func(l *leading) metapb.ConsoleServer { return consoleService{l.Leader, s} }, "MakeLink")
	route(s, metapb.Daemons_ServiceDesc, func(l *leading) metapb.DaemonsServer { return daemonsService{leader: l.Leader, server: s} }, "Report")
	route(s, metapb.Disks_ServiceDesc, func(l *leading) metapb.DisksServer { return leader.Disks(l.Leader) })
	route(s, metapb.Events_ServiceDesc, func(l *leading) metapb.EventsServer { return l.Leader })
	route(s, metapb.Files_ServiceDesc, func(l *leading) metapb.FilesServer { return l.Leader })
	route(s, metapb.History_ServiceDesc, func(l *leading) metapb.HistoryServer { return l.Leader })
	route(s, metapb.Hosts_ServiceDesc, func(l *leading) metapb.HostsServer { return hostsService{l.hosts, l.members.t} })
	route(s, metapb.Jobs_ServiceDesc, func(l *leading) metapb.JobsServer { return jobsService{leader: l.Leader} })
	route(s, metapb.Licenses_ServiceDesc, func(l *leading) metapb.LicensesServer { return l.Leader })
	route(s, metapb.Reviews_ServiceDesc, func(l *leading) metapb.ReviewsServer { return review.Service{Leader: l.Leader, Status: leader.Status} })
	route(s, metapb.Trash_ServiceDesc, func(l *leading) metapb.TrashServer { return trashService{leading: l} })
	route(s, mirrorpb.Mirrors_ServiceDesc, func(l *leading) mirrorpb.MirrorsServer { return l.Leader })
	route(s, scrubpb.Scrubs_ServiceDesc, func(l *leading) scrubpb.ScrubsServer { return l.Scrubs() })
	route(s, targetpb.Targets_ServiceDesc, func(l *leading) targetpb.TargetsServer { return targetsService{l.targets, l.Leader} })
	route(s, hapb.HA_ServiceDesc, func(l *leading) hapb.HAServer { return haService{l.ha, s} })
}

// route registers a service whose calls go to the leader on this server. A follower answers with
// the leader's address, except for the local methods, which it serves with an empty leading.
func route[Service any](s *Server, desc grpc.ServiceDesc, service func(*leading) Service, local ...string) {
	resolver := func(method string) func() (any, error) {
		return func() (any, error) {
			if l := s.leader.Load(); l != nil {
				return service(l), nil
			}
			if slices.Contains(local, method) {
				return service(&leading{}), nil
			}
			return nil, s.notLeader()
		}
	}
	desc.Methods, desc.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	for i, m := range desc.Methods {
		desc.Methods[i].Handler = routeUnary(m.Handler, resolver(m.MethodName))
	}
	for i, m := range desc.Streams {
		desc.Streams[i].Handler = routeStream(m.Handler, resolver(m.StreamName))
	}
	s.grpc.RegisterService(&desc, nil)
}

// routeUnary resolves the service only after the interceptors, which authorize the call and may
// wait. A generated handler binds its service first, so it runs twice: to decode, and to dispatch.
func routeUnary(generated grpc.MethodHandler, resolve func() (any, error)) grpc.MethodHandler {
	dispatch := func(ctx context.Context, req any) (any, error) {
		service, err := resolve()
		if err != nil {
			return nil, err
		}
		decoded := func(any) error { return nil }
		return generated(service, ctx, decoded, func(ctx context.Context, _ any, _ *grpc.UnaryServerInfo, method grpc.UnaryHandler) (any, error) {
			return method(ctx, req)
		})
	}
	return func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		return generated(nil, ctx, decode, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			return intercept(ctx, req, info, dispatch)
		})
	}
}

func routeStream(generated grpc.StreamHandler, resolve func() (any, error)) grpc.StreamHandler {
	return func(_ any, stream grpc.ServerStream) error {
		service, err := resolve()
		if err != nil {
			return err
		}
		return generated(service, stream)
	}
}

// metaService combines the calls about data with those about metadata servers and hosts.
type metaService struct {
	*leader.Leader
	*membership
	server *Server
}

func (m metaService) Status(ctx context.Context, in *metapb.StatusRequest) (*metapb.StatusReply, error) {
	reply, err := m.Leader.Status(ctx, in)
	if err != nil {
		return nil, err
	}
	reply.Protection = m.server.protection.status()
	if m.server.isClosing() {
		reply.Strangers = m.server.unauthenticated.list()
	}
	return reply, nil
}

func (m metaService) SetConfig(ctx context.Context, in *metapb.SetConfigRequest) (*metapb.SetConfigReply, error) {
	return m.server.setConfig(m.Leader, ctx, in)
}

// Members is answered by every server, as far as it knows the members.
func (m metaService) Members(ctx context.Context, in *metapb.MembersRequest) (*metapb.MembersReply, error) {
	// A complaint from this host does not count, because its own link may be the broken one.
	caller, known := grpcpeer.FromContext(ctx)
	if known && in.Unreachable != "" && in.Unreachable == m.server.leaderAddress() && hostOf(caller.Addr) != hostOf(caller.LocalAddr) {
		m.server.stranded.note(hostOf(caller.Addr), in.Unreachable)
	}
	return m.server.members()
}

// chunkServersService checks that a chunk server belongs to the host that speaks for it.
type chunkServersService struct{ *leading }

func (c chunkServersService) Attach(stream grpc.BidiStreamingServer[metapb.FromServer, metapb.ToServer]) error {
	return c.Leader.Attach(&ownStream{stream, c.members})
}

func (c chunkServersService) Starting(ctx context.Context, in *metapb.StartingRequest) (*metapb.StartingReply, error) {
	if err := c.members.own(ctx, in.Id); err != nil {
		return nil, err
	}
	return c.Leader.Starting(ctx, in)
}

// targetsService tells the leader which target daemons are running.
type targetsService struct {
	*targets.Service
	leader *leader.Leader
}

func (t targetsService) Sync(ctx context.Context, in *targetpb.SyncRequest) (*targetpb.SyncReply, error) {
	t.leader.HearDaemon(in.Host, in.HostId, in.HostName)
	return t.Service.Sync(ctx, in)
}

// haService adds the leader's address to the status.
type haService struct {
	*ha.Service
	server *Server
}

func (h haService) Status(ctx context.Context, in *hapb.StatusRequest) (*hapb.StatusReply, error) {
	reply, err := h.Service.Status(ctx, in)
	if err == nil {
		reply.Leader = h.server.ClientAddr()
	}
	return reply, err
}
