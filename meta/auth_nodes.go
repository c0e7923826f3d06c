package meta

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
)

const (
	// followTimeout is how long chunk servers and their clients may take to protect their connections
	// once they can. They hear of that within a second, and report it a second later.
	followTimeout = 6 * time.Second
	followPoll    = 100 * time.Millisecond
)

func (m *membership) ListNodes(_ context.Context, _ *metapb.ListNodesRequest) (*metapb.ListNodesReply, error) {
	out := &metapb.ListNodesReply{Strangers: m.t.unauthenticated.list()}
	err := m.t.View(func(v *fsm.View) error {
		p := v.Protection()
		out.Mode, out.Authority = p.Mode, p.GetAuthority().GetCertificate()
		for _, n := range v.CertifiedNodes() {
			out.Nodes = append(out.Nodes, &metapb.CertifiedNode{Id: n.Id, Machine: n.Machine, Roles: n.Roles,
				JoinedUnix: n.Joined, IssuedUnix: n.Issued, RevokedUnix: n.Revoked})
		}
		return nil
	})
	return out, leader.Status(err)
}

// protect commits a change of who may talk to the cluster, and applies it on this server at once.
func (m *membership) protect(ctx context.Context, c *fsmpb.Command) error {
	if _, err := m.t.Propose(ctx, c); err != nil {
		return err
	}
	if err := m.t.protection.follow(m.t.View); err != nil {
		m.t.log.Warn("cannot store the authentication mode", "error", err)
	}
	return nil
}

// SetProtection closes the cluster, or admits plain connections again. A cluster that is closed
// goes through fsm.ModeBoth first, and each step waits until all metadata servers have applied the
// one before. So no server opens plain connections to another that already refuses them.
func (m *membership) SetProtection(ctx context.Context, in *metapb.SetProtectionRequest) (*metapb.SetProtectionReply, error) {
	if in.Crc != nil {
		return m.encryptData(ctx, !*in.Crc)
	}
	if in.Mode != fsm.ModeBoth && in.Mode != fsm.ModeClosed {
		return nil, status.Errorf(codes.InvalidArgument, "mode %d: authentication between metadata servers cannot be disabled", in.Mode)
	}
	if _, proven := transport.PeerOf(ctx); in.Mode == fsm.ModeClosed && !proven {
		return nil, status.Error(codes.FailedPrecondition, "this host would lose access to the cluster; run auth-node on it first")
	}
	for {
		var have uint32
		if err := m.t.View(func(v *fsm.View) error { have = v.Protection().Mode; return nil }); err != nil {
			return nil, leader.Status(err)
		}
		if have == in.Mode {
			return &metapb.SetProtectionReply{}, nil
		}
		if err := m.allFollow(); err != nil {
			return nil, leader.Status(err)
		}
		next := in.Mode
		if have == fsm.ModeOpen {
			next = fsm.ModeBoth
		}
		if next == fsm.ModeClosed && !in.Force {
			if err := m.checkAuthenticated(ctx); err != nil {
				return nil, leader.Status(err)
			}
			if err := m.dataExposed(ctx); err != nil {
				return nil, leader.Status(err)
			}
		}
		if err := m.protect(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetProtection{SetProtection: &fsmpb.SetProtection{Mode: &next}}}); err != nil {
			return nil, leader.Status(err)
		}
	}
}

// encryptData sets whether data are encrypted on the network. Connections change one by one, and
// need not wait for each other: who asks for a connection without encryption takes one with it.
func (m *membership) encryptData(ctx context.Context, encrypt bool) (*metapb.SetProtectionReply, error) {
	crc := !encrypt
	c := &fsmpb.Command{Command: &fsmpb.Command_SetProtection{SetProtection: &fsmpb.SetProtection{Crc: &crc}}}
	if err := m.protect(ctx, c); err != nil {
		return nil, leader.Status(err)
	}
	return &metapb.SetProtectionReply{}, nil
}

// checkAuthenticated fails while closing the cluster would cut off machines that use it. Machines
// that have joined since they connected get some time to connect again with their certificates.
func (m *membership) checkAuthenticated(ctx context.Context) error {
	since := m.began
	if ended := m.t.protection.since.Load(); ended != nil && ended.After(since) {
		since = *ended
	}
	if time.Since(since) < returnTimeout {
		return fmt.Errorf("waiting for authenticated hosts to reconnect: %w", leader.ErrNotYet)
	}
	if len(m.t.unauthenticated.list()) == 0 {
		return nil
	}
	m.t.protection.endpoint.EndPlain() // of machines, too, that have joined since they were last ended
	if err := retry.Sleep(ctx, returnTimeout); err != nil {
		return err
	}
	if who := m.t.unauthenticated.list(); len(who) > 0 {
		return status.Errorf(codes.FailedPrecondition,
			"hosts that have not joined would lose access: %s; run auth-node on them, or use -f to proceed", strings.Join(who, ", "))
	}
	return nil
}

// dataExposed fails while closing the cluster would cut off users of chunk servers, or a chunk
// server that cannot protect its connections. It gives all that can some time to do so.
func (m *membership) dataExposed(ctx context.Context) error {
	revision := m.t.protection.now.Load().Revision
	for end := time.Now().Add(followTimeout); ; {
		l := m.t.leader.Load()
		if l == nil {
			return leader.ErrDeposed
		}
		servers, hosts := l.Exposed(revision)
		switch late := time.Now().After(end); {
		case len(servers)+len(hosts) == 0:
			return nil
		case late && len(servers) > 0:
			return status.Errorf(codes.FailedPrecondition,
				"chunk servers that cannot authenticate would lose access: %s; upgrade them and run auth-node on their hosts, or use -f to proceed",
				numbers(servers))
		case late:
			return status.Errorf(codes.FailedPrecondition,
				"hosts that are reading or writing data would lose access: %s; upgrade them and run auth-node on them, or use -f to proceed",
				strings.Join(hosts, ", "))
		}
		if err := retry.Sleep(ctx, followPoll); err != nil {
			return err
		}
	}
}

func numbers(ids []uint32) string {
	var out []string
	for _, id := range ids {
		out = append(out, strconv.FormatUint(uint64(id), 10))
	}
	return strings.Join(out, ", ")
}

// allFollow fails while a metadata server has not applied the present protection, or cannot prove
// its identity.
func (m *membership) allFollow() error {
	revision := m.t.protection.proves()
	if revision == 0 {
		return fmt.Errorf("this metadata server: %w", fsm.ErrNoAuthority)
	}
	return m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			if n := fsm.MemberNumber(member.Id); !m.up(n) || consensus.ServerID(n) != m.t.node.ID && m.provedBy(n) != revision {
				return fmt.Errorf("metadata server %d at %s has not confirmed that it can authenticate: %w", n, member.Address, leader.ErrNotYet)
			}
		}
		return nil
	})
}

// provedBy returns the revision of the protection that a server has reported.
func (m *membership) provedBy(id uint64) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.reports[id]; h != nil {
		return h.protection
	}
	return 0
}
