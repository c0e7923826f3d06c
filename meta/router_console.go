package meta

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/events"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/trust/transport"
)

// consoleRouter passes requests about the web console's accounts to the leader, as router does with
// others.
type consoleRouter struct {
	metapb.UnimplementedConsoleServer
	server *Server
}

func (r *consoleRouter) SetConsoleAccount(ctx context.Context, in *metapb.SetConsoleAccountRequest) (*metapb.ConsoleAccount, error) {
	return route(ctx, r.server, in, (*leader.Leader).SetConsoleAccount)
}

func (r *consoleRouter) DeleteConsoleAccount(ctx context.Context, in *metapb.DeleteConsoleAccountRequest) (*metapb.DeleteConsoleAccountReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).DeleteConsoleAccount)
}

func (r *consoleRouter) ListConsoleAccounts(ctx context.Context, in *metapb.ListConsoleAccountsRequest) (*metapb.ListConsoleAccountsReply, error) {
	return route(ctx, r.server, in, (*leader.Leader).ListConsoleAccounts)
}

// MakeLink is answered by every server, for its own console.
func (r *consoleRouter) MakeLink(ctx context.Context, _ *metapb.MakeLinkRequest) (*metapb.MakeLinkReply, error) {
	link := r.server.link.Load()
	if link == nil {
		return nil, status.Errorf(codes.FailedPrecondition, "metadata server %d serves no console", r.server.identity.Node)
	}
	peer, proven := transport.PeerOf(ctx)
	revoked := func() bool { return proven && r.server.protection.revoked(peer.Node) }
	return &metapb.MakeLinkReply{Url: (*link)(revoked)}, nil
}

func consoleEvent(req any) (none events.Event) {
	const code = "console-access"
	switch in := req.(type) {
	case *metapb.SetConsoleAccountRequest:
		return event(code, "the console's account "+in.Name+either(in.Create, " was created", " was changed"))
	case *metapb.DeleteConsoleAccountRequest:
		return event(code, "the console's account "+in.Name+" was deleted")
	case *metapb.MakeLinkRequest:
		return event(code, "a link was made that signs in to the console")
	}
	return none
}
