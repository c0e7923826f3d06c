package meta

import (
	"context"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
)

// RevokeNode returns when this server has closed the node's connections. The other metadata servers
// do so within protectionInterval after they have applied the change.
//
// A metadata server goes on when its machine is revoked: it proves its identity with a certificate
// of its own. So it has to be removed first, unless the request is forced.
func (m *membership) RevokeNode(ctx context.Context, in *metapb.RevokeNodeRequest) (*metapb.RevokeNodeReply, error) {
	if peer, proven := transport.PeerOf(ctx); proven && string(peer.Node[:]) == string(in.Id) {
		return nil, status.Error(codes.FailedPrecondition, "a host cannot revoke itself; run the command on another host")
	}
	if who := m.runsOn(in.Id); len(who) > 0 && !in.Force {
		return nil, status.Errorf(codes.FailedPrecondition,
			"a metadata server runs on that host; remove it first (rm-mds %s), or use -f to revoke the host anyway", strings.Join(who, " "))
	}
	servers, err := m.storedOn(ctx, in.Id)
	if err != nil && !in.Force {
		return nil, err
	}
	for _, s := range servers {
		if s.Lost > 0 && !in.Force {
			return nil, status.Errorf(codes.FailedPrecondition,
				"chunk server %d on that host holds the only valid replicas of %s; drain it first (rm-cs --wait %[1]d), or "+
					"use -f to revoke the host anyway", s.Id, english.Count(s.Lost, "chunk"))
		}
	}
	c, reply := &fsmpb.RevokeNode{Id: in.Id, Now: time.Now().Unix()}, &metapb.RevokeNodeReply{Servers: servers}
	if err := m.t.View(func(v *fsm.View) error { includeTokens(v, c, reply); return nil }); err != nil {
		return nil, leader.Status(err)
	}
	if err := m.protect(ctx, &fsmpb.Command{Command: &fsmpb.Command_RevokeNode{RevokeNode: c}}); err != nil {
		return nil, leader.Status(err)
	}
	return reply, nil
}

// runsOn returns the numbers of the metadata servers on a node's machine.
func (m *membership) runsOn(node []byte) (numbers []string) {
	_ = m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			if string(member.Node) == string(node) {
				numbers = append(numbers, member.Id)
			}
		}
		return nil
	})
	return numbers
}

// storedOn returns a node's chunk servers that have replicas, and how the chunks would fare without
// all of them.
func (m *membership) storedOn(ctx context.Context, node []byte) (servers []*metapb.Removal, err error) {
	check := &metapb.RemoveServersRequest{Action: metapb.RemoveServersRequest_CHECK}
	err = m.t.View(func(v *fsm.View) error {
		for _, s := range v.Servers() {
			if string(s.Node) == string(node) && !s.Dropped {
				check.Ids = append(check.Ids, s.Id)
			}
		}
		return nil
	})
	if err != nil || len(check.Ids) == 0 {
		return nil, leader.Status(err)
	}
	leads := m.t.leader.Load()
	if leads == nil {
		return nil, m.t.notLeader()
	}
	all, err := leads.RemoveServers(ctx, check)
	for _, s := range all.GetServers() {
		if s.Replicas > 0 {
			servers = append(servers, s)
		}
	}
	return servers, err
}

// place notes on which machines the metadata servers run.
func (m *membership) place() {
	var found []*fsmpb.BindMember
	_ = m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			n := fsm.MemberNumber(member.Id)
			if node := m.machineOf(n); v.CertifiedNode(node) != nil && string(node) != string(member.Node) {
				found = append(found, &fsmpb.BindMember{Id: n, Node: node})
			}
		}
		return nil
	})
	for _, c := range found {
		if _, err := m.t.Propose(m.alive, &fsmpb.Command{Command: &fsmpb.Command_BindMember{BindMember: c}}); err != nil {
			m.t.log.Warn("cannot record the host of a metadata server", "server", strconv.FormatUint(c.Id, 10), "error", err)
		}
	}
}

// machineOf returns the node that a metadata server has reported to run on, nil if there is none.
func (m *membership) machineOf(id uint64) []byte {
	if consensus.ServerID(id) == m.t.node.ID {
		return m.t.machine()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if h := m.reports[id]; h != nil {
		return h.machine
	}
	return nil
}

// machine returns the node that this server runs on, nil if the machine has not joined.
func (s *Server) machine() []byte {
	if s.config.Machine == nil {
		return nil
	}
	return s.config.Machine()
}
