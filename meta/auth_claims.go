package meta

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/services/targets"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// claimTimeout is how long a machine keeps a client ID after its last request with it. That is
	// longer than a lease.
	claimTimeout = 15 * time.Second
	// maxClaims bounds the table of claims. Further ones are checked, but not remembered.
	maxClaims = 4 * maxConnections
)

// claim is what a request says about its sender. Identities and names are public, so the leader
// checks them against the sender's certificate.
type claim struct {
	host     targets.Claim // the host that it serves targets and resources as
	client   []byte        // the client whose leases it uses
	reporter string        // the host name in a report about daemons or disks
}

func claimOf(req any) (c claim, found bool) {
	switch in := req.(type) {
	case *targetpb.SyncRequest:
		c.host, c.client = targets.Claim{ID: in.HostId, Name: in.Host, Place: in.Place}, in.Client
	case *hapb.FromNode:
		h := in.GetHello()
		c.host, c.client = targets.Claim{ID: h.GetHostId(), Place: h.GetPlace()}, h.GetClient()
	case *hapb.JoinRequest:
		c.host, c.reporter = targets.Claim{ID: in.HostId}, in.Name
	case *metapb.FromDaemon:
		c.reporter = in.GetHello().GetHost()
	case *metapb.ReportDisksRequest:
		c.reporter = in.Host
	case interface{ GetClient() *metapb.Client }:
		c.client = in.GetClient().GetId()
	case interface{ GetClient() []byte }:
		c.client = in.GetClient()
	}
	return c, c.host != targets.Claim{} || len(c.client) > 0 || c.reporter != ""
}

// checkClaims refuses a request in which one machine poses as another.
func (s *Server) checkClaims(ctx context.Context, req any) error {
	peer, proven := transport.PeerOf(ctx)
	c, found := claimOf(req)
	if !proven || !found {
		return nil
	}
	l := s.leader.Load()
	if l == nil {
		return s.notLeader()
	}
	if err := l.members.checkClaim(peer, c); err != nil {
		return s.logRefusal(ctx, err)
	}
	switch in := req.(type) {
	case *metapb.FromDaemon:
		in.Hello.Host = l.members.claimHostName(peer, c.reporter)
	case *metapb.ReportDisksRequest:
		in.Host = l.members.claimHostName(peer, c.reporter)
	}
	return nil
}

// claimHostName returns the name under which a machine's report is listed. A host name need not be
// the name in any certificate, so it belongs to the machine that keeps reporting under it. Others
// are listed under the name in their certificate: they may just have the same host name.
func (m *membership) claimHostName(peer trust.Identity, name string) string {
	yields := func(owner uuid.UUID) bool { return name == peer.Machine || m.yields(owner, peer) }
	if m.claims.take(claimKey{hostName: uuid.NewSHA1(uuid.Nil, []byte(name))}, peer.Node, yields) != peer.Node {
		return peer.Machine
	}
	return name
}

// yields reports whether peer may take over what another node has claimed.
func (m *membership) yields(owner uuid.UUID, peer trust.Identity) bool {
	return peer.Roles.Any(trust.Admin) || m.t.protection.revoked(owner)
}

func (m *membership) checkClaim(peer trust.Identity, c claim) error {
	if c.host != (targets.Claim{}) {
		if err := m.t.View(func(v *fsm.View) error { return c.host.Check(v, peer) }); err != nil {
			return leader.Status(err)
		}
	}
	if err := m.checkReporter(peer, c.reporter); err != nil {
		return leader.Status(err)
	}
	if len(c.client) != fsm.ClientIDSize { // the handler refuses it, if it needs one
		return nil
	}
	yields := func(owner uuid.UUID) bool { return m.yields(owner, peer) }
	if owner := m.claims.take(claimKey{client: uuid.UUID(c.client)}, peer.Node, yields); owner != peer.Node {
		return status.Errorf(codes.PermissionDenied, "%v is not allowed to act as client %v, which runs on node %v (see "+
			"list-nodes)", peer, uuid.UUID(c.client), owner)
	}
	return nil
}

// checkReporter remembers an accepted name, since the check reads the list of all machines.
func (m *membership) checkReporter(peer trust.Identity, name string) error {
	if name == "" {
		return nil
	}
	key := claimKey{reporter: uuid.NewSHA1(peer.Node, []byte(name))}
	if !m.claims.has(key) {
		if err := m.t.View(func(v *fsm.View) error { return targets.CheckName(v, peer, name) }); err != nil {
			return err
		}
	}
	m.claims.take(key, peer.Node, nil) // no other node has this key
	return nil
}

// claimTable has the recent claims during one leader's term. The zero value is ready for use.
type claimTable struct {
	mu     sync.Mutex
	owners map[claimKey]claimOwner
	swept  time.Time
}

// claimKey has one of its fields set.
type claimKey struct{ client, reporter, hostName uuid.UUID }

type claimOwner struct {
	node     uuid.UUID
	lastSeen time.Time
}

func (o claimOwner) expired() bool { return time.Since(o.lastSeen) >= claimTimeout }

func (t *claimTable) has(key claimKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.owners[key].expired()
}

// take gives the key to a node, unless another one has it and does not yield. It returns the owner.
func (t *claimTable) take(key claimKey, node uuid.UUID, yields func(owner uuid.UUID) bool) uuid.UUID {
	t.mu.Lock()
	defer t.mu.Unlock()
	owner, known := t.owners[key]
	if owner.node != node && !owner.expired() && !yields(owner.node) {
		return owner.node
	}
	if t.owners == nil {
		t.owners = map[claimKey]claimOwner{}
	}
	if time.Since(t.swept) >= claimTimeout {
		maps.DeleteFunc(t.owners, func(_ claimKey, o claimOwner) bool { return o.expired() })
		t.swept = time.Now()
	}
	if known || len(t.owners) < maxClaims {
		t.owners[key] = claimOwner{node, time.Now()}
	}
	return node
}

// claimStream checks the claims in every message that it receives.
type claimStream struct {
	grpc.ServerStream
	server   *Server
	hostName string // from a daemon's first message; the later ones renew that claim
}

// RecvMsg implements grpc.ServerStream.
func (s *claimStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	in, fromDaemon := m.(*metapb.FromDaemon)
	if fromDaemon && in.Hello == nil {
		return s.server.checkClaims(s.Context(), &metapb.FromDaemon{Hello: &metapb.Daemon{Host: s.hostName}})
	}
	err := s.server.checkClaims(s.Context(), m)
	s.hostName = in.GetHello().GetHost()
	return err
}
