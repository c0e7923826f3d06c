package meta

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// ownStream is the stream of a chunk server. It checks that the server's number belongs to the node
// that calls.
type ownStream struct {
	grpc.BidiStreamingServer[metapb.FromServer, metapb.ToServer]
	members *membership
}

// Recv receives the next message.
func (s *ownStream) Recv() (*metapb.FromServer, error) {
	m, err := s.BidiStreamingServer.Recv()
	if r := m.GetRegister(); err == nil && r != nil {
		err = s.members.own(s.Context(), r.Id)
	}
	return m, err
}

// own fails if the chunk server belongs to another node than the caller. If it belongs to no node
// yet, or if the caller has a role that could remove it from the cluster anyway, it becomes the
// caller's: so disks can be moved to another machine.
func (m *membership) own(ctx context.Context, server uint32) error {
	peer, proven := transport.PeerOf(ctx)
	if !proven {
		return nil
	}
	var known *fsmpb.Server
	var owner *fsmpb.CertifiedNode
	if err := m.t.View(func(v *fsm.View) error { known, owner = v.Server(server), v.Owner(server); return nil }); err != nil {
		return leader.Status(err)
	}
	switch {
	case known == nil, known.Dropped, string(known.Node) == string(peer.Node[:]):
		return nil // its session reports other problems
	case owner != nil && !peer.Roles.Any(trust.Admin):
		return status.Errorf(codes.PermissionDenied,
			"chunk server %d belongs to host %q (%x), not to %v; if its disk was moved, revoke the old host, or join the new "+
				"host with the admin role",
			server, owner.Machine, owner.Id, peer)
	}
	_, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_BindServer{BindServer: &fsmpb.BindServer{Id: server,
		Node: peer.Node[:], Before: known.Node}}})
	return leader.Status(err)
}
