package meta

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/trust/transport"
)

// consoleService adds sign-in links to the leader's calls about console accounts.
type consoleService struct {
	*leader.Leader
	server *Server
}

// MakeLink is answered by every server, for its own console.
func (c consoleService) MakeLink(ctx context.Context, _ *metapb.MakeLinkRequest) (*metapb.MakeLinkReply, error) {
	link := c.server.link.Load()
	if link == nil {
		return nil, status.Errorf(codes.FailedPrecondition, "metadata server %d does not serve a console", c.server.identity.Node)
	}
	peer, proven := transport.PeerOf(ctx)
	revoked := func() bool { return proven && c.server.protection.revoked(peer.Node) }
	return &metapb.MakeLinkReply{Url: (*link)(revoked)}, nil
}

func setConsoleAccountEvent(_ *Server, in *metapb.SetConsoleAccountRequest) events.Event {
	return event("console-access", "console account "+in.Name+either(in.Create, " was created", " was changed"))
}

func deleteConsoleAccountEvent(_ *Server, in *metapb.DeleteConsoleAccountRequest) events.Event {
	return event("console-access", "console account "+in.Name+" was deleted")
}

func makeLinkEvent(_ *Server, _ *metapb.MakeLinkRequest) events.Event {
	return event("console-access", "a console sign-in link was created")
}
