package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"pstorage/backup/mirror/peerpb"
	"pstorage/internal/retry"
	"pstorage/meta/mirrorpb"
)

// Limits of a front end's listeners.
const (
	maxConnections = 256 // for each address
	maxCalls       = 4   // on one connection
	maxTransfers   = 16  // for each address
	maxHeaders     = 8 << 10
	idleTimeout    = time.Minute

	// peersInterval is how often a front end checks where to listen.
	peersInterval = 2 * time.Second
	// refusedInterval applies instead to a host that may not read the keys.
	refusedInterval = time.Minute
)

// Serve accepts peers until the context ends, at those of the configured addresses that belong to
// this host. It opens no port while no peer is paired or invited.
func (s *Site) Serve(ctx context.Context) {
	l := &listeners{Site: s, servers: map[string]*Server{}, failures: map[string]string{}}
	defer l.follow(nil)
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; {
		peers, err := s.admitted(ctx)
		if pause = peersInterval; err == nil {
			l.follow(peers)
		} else if status.Code(err) == codes.PermissionDenied {
			pause = refusedInterval
			l.follow(nil)
		}
	}
}

// admitted returns the pairings that may connect. It asks for the keys only if there are any,
// because hosts without the admin role are refused.
func (s *Site) admitted(ctx context.Context) ([]*mirrorpb.Peer, error) {
	list, err := s.Cluster.Peers(ctx, false)
	if err == nil && len(list.GetPeers()) > 0 {
		list, err = s.Cluster.Peers(ctx, true)
	}
	return slices.DeleteFunc(list.GetPeers(), func(p *mirrorpb.Peer) bool { return !p.Paired && !p.Invites(list.Now) }), err
}

// listeners has a server for each address in use.
type listeners struct {
	*Site
	pairings []string // the server names that may have connections
	servers  map[string]*Server
	failures map[string]string // by address; each is logged once
}

// follow opens and closes ports. When a pairing has ended, it closes all connections.
func (l *listeners) follow(peers []*mirrorpb.Peer) {
	var addresses, pairings []string
	for _, p := range peers {
		addresses, pairings = append(addresses, p.Listen...), append(pairings, serverName(p))
	}
	revoked := slices.ContainsFunc(l.pairings, func(name string) bool { return !slices.Contains(pairings, name) })
	l.pairings = pairings
	for address, server := range l.servers {
		if revoked || !slices.Contains(addresses, address) {
			server.Close()
			delete(l.servers, address)
		}
	}
	var own []string
	var failures []error
	for _, address := range addresses {
		if err := l.listen(address); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			own, failures = append(own, address), append(failures, err)
		}
	}
	if l.Listened != nil {
		l.Listened(own, failures)
	}
	for _, server := range l.servers {
		server.Admit(peers)
	}
}

func (l *listeners) listen(address string) error {
	if l.servers[address] != nil {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	switch {
	case err == nil:
		l.Logger.Info("listening for mirror peers", "address", address)
		l.servers[address] = l.NewServer(listener)
		delete(l.failures, address)
	case errors.Is(err, syscall.EADDRNOTAVAIL): // the address belongs to another host
	case l.failures[address] != err.Error():
		l.failures[address] = err.Error()
		l.Logger.Warn("cannot listen for mirror peers", "address", address, "error", err)
	}
	return err
}

// Server answers peers at one address.
type Server struct {
	grpc    *grpc.Server
	serving sync.WaitGroup

	mu    sync.Mutex
	peers []*mirrorpb.Peer
}

// NewServer serves a listener, which it closes. It completes no handshake before Admit.
func (s *Site) NewServer(listener net.Listener) *Server {
	server := &Server{}
	server.grpc = grpc.NewServer(
		grpc.Creds(credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: server.configFor})),
		grpc.ConnectionTimeout(connectTimeout), grpc.MaxConcurrentStreams(maxCalls), grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxHeaderListSize(maxHeaders),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: pingInterval, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingInterval / 2}),
		grpc.UnaryInterceptor(func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			out, err := handle(ctx, in)
			return out, forPeer(err)
		}),
		grpc.StreamInterceptor(func(service any, call grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			return forPeer(handle(service, call))
		}),
	)
	peerpb.RegisterPeerServer(server.grpc, &service{Site: s, transfers: semaphore.NewWeighted(maxTransfers)})
	server.serving.Go(func() {
		if err := server.grpc.Serve(netutil.LimitListener(listener, maxConnections)); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			s.Logger.Error("the listener for mirror peers has failed", "address", listener.Addr(), "error", err)
		}
	})
	return server
}

// forPeer reduces an error to its code and text.
func forPeer(err error) error {
	if err == nil {
		return nil
	}
	return status.Error(status.Code(err), Message(err))
}

// Admit sets the pairings that may connect, with their private keys.
func (s *Server) Admit(peers []*mirrorpb.Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers = peers
}

func (s *Server) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	s.mu.Lock()
	peers := s.peers
	s.mu.Unlock()
	for _, p := range peers {
		if serverName(p) == hello.ServerName {
			return tlsConfig(p)
		}
	}
	return nil, errNotPaired
}

// Close ends all calls, and waits until they have closed their volumes.
func (s *Server) Close() {
	s.grpc.Stop()
	s.serving.Wait()
}
