package meta

import (
	"context"
	"errors"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// Limits of the listener for clients.
const (
	maxRequest = 16 << 20
	maxReply   = 64 << 20
	maxStreams = 1024 // requests under way on one connection
	// maxConnections is for 10,000 clients, 1,000 chunk servers, and those that come back before their
	// old connections have ended.
	maxConnections = 16384
	// otherFiles is how many files a server needs besides connections.
	otherFiles    = 512
	connectionBuf = 4 << 10 // for reading; nearly all requests are shorter
	// receiveWindow is fixed because gRPC otherwise sends a ping with nearly every call to size it.
	receiveWindow    = 256 << 10
	handshakeTimeout = 5 * time.Second

	keepaliveInterval = 10 * time.Second
	keepaliveTimeout  = 3 * time.Second
	keepaliveLeast    = 5 * time.Second // between pings of clients
)

// serve answers clients and chunk servers until the server is closed.
func (s *Server) serve() {
	s.grpc = grpc.NewServer(
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(maxReply), grpc.MaxConcurrentStreams(maxStreams),
		grpc.ConnectionTimeout(handshakeTimeout), grpc.Creds(s.protection.endpoint.GRPC(trust.Metadata)),
		grpc.ReadBufferSize(connectionBuf),
		grpc.StaticStreamWindowSize(receiveWindow), grpc.StaticConnWindowSize(receiveWindow),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveLeast, PermitWithoutStream: true}),
		grpc.ChainUnaryInterceptor(s.measure, s.contain, s.authorize, s.checkClusterUnary, s.checkVersionUnary,
			s.deduplicate, s.admitTenant, s.record),
		grpc.ChainStreamInterceptor(s.containStream, s.authorizeStream, s.checkClusterStream, s.checkVersionStream),
	)
	s.registerServices()
	joining := &join.Service{Cluster: &admission{s}, Node: s.protection.endpoint.Node, Log: s.log, Refused: s.refused}
	clients := s.protection.endpoint.Listen(s.listener, trust.Access{trust.Control: trust.Everything}, joining.Serve)
	clients.Limit(transport.Fitting(maxConnections, 1, otherFiles, s.log))
	go func() {
		if err := s.grpc.Serve(clients); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			s.breakDown(err)
		}
	}()
}

// contain makes an error of a panic: one bad request must not stop the cluster's master.
func (s *Server) contain(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
	defer s.recovered(info.FullMethod, &err)
	return handler(ctx, req)
}

func (s *Server) containStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer s.recovered(info.FullMethod, &err)
	return handler(srv, stream)
}

func (s *Server) recovered(method string, err *error) {
	if r := recover(); r != nil {
		s.log.Error("assertion failed in a request", "method", method, "panic", r, "stack", string(debug.Stack()))
		*err = status.Errorf(codes.Internal, "%s: %v", method, r)
	}
}

// notLeader tells a client where to go.
func (s *Server) notLeader() error {
	address, why := s.leaderAddress(), leader.ErrDeposed
	if err := s.prover.MayLead(); err != nil && address == "" {
		why = err
	}
	st := status.New(codes.Unavailable, why.Error())
	if d, err := st.WithDetails(&metapb.NotLeader{Leader: address}); err == nil {
		st = d
	}
	return st.Err()
}

// leaderAddress is where clients reach the server that leads; empty if it is not known, or is this
// one, about to begin.
func (s *Server) leaderAddress() (address string) {
	raftAddress, id := s.node.Leader()
	if id == "" || id == s.node.ID {
		return ""
	}
	_ = s.node.Machine.View(func(v *fsm.View) error {
		for _, m := range v.MetadataServers() {
			if m.Id == string(id) {
				address = m.ClientAddress
			}
		}
		return nil
	})
	if address == "" {
		address, _ = nextPort(raftAddress)
	}
	return address
}

// members tells who the metadata servers are and which of them leads, as far as this one knows.
func (s *Server) members() (*metapb.MembersReply, error) {
	out := &metapb.MembersReply{Id: s.identity.Node, NowUnixMs: time.Now().UnixMilli(), Leader: s.leaderAddress(),
		ClusterId: s.identity.ClusterID[:], Authorities: s.protection.now.Load().Generation, KnownLevel: s.level()}
	if err := s.prover.Answer(out); err != nil {
		return nil, leader.Status(err)
	}
	if s.leader.Load() != nil {
		out.Leader = s.ClientAddr()
	}
	servers := s.node.Servers()
	err := s.node.Machine.View(func(v *fsm.View) error {
		out.ClientAddresses, out.Level = clientAddresses(v), v.Level()
		out.NonvoterAddresses = nonvoterAddresses(v, servers)
		t := s.networksNow(v)
		out.Back, out.Front = t.Back, t.Front
		return nil
	})
	return out, leader.Status(err)
}
