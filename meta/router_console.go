package meta

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/events"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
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
	return routeMembers(ctx, r.server, in, (*membership).setConsoleAccount)
}

func (r *consoleRouter) DeleteConsoleAccount(ctx context.Context, in *metapb.DeleteConsoleAccountRequest) (*metapb.DeleteConsoleAccountReply, error) {
	return routeMembers(ctx, r.server, in, (*membership).deleteConsoleAccount)
}

func (r *consoleRouter) ListConsoleAccounts(ctx context.Context, in *metapb.ListConsoleAccountsRequest) (*metapb.ListConsoleAccountsReply, error) {
	return routeMembers(ctx, r.server, in, (*membership).listConsoleAccounts)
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

func (m *membership) setConsoleAccount(ctx context.Context, in *metapb.SetConsoleAccountRequest) (*metapb.ConsoleAccount, error) {
	c := &fsmpb.SetConsoleAccount{Create: in.Create, Account: &fsmpb.ConsoleAccount{Name: in.Name, Role: in.Role, Hash: in.Hash, Changed: time.Now().Unix()}}
	result, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetConsoleAccount{SetConsoleAccount: c}})
	if err != nil {
		return nil, leader.Status(err)
	}
	account, _ := result.(*fsmpb.ConsoleAccount)
	return withoutHash(account), nil
}

func (m *membership) deleteConsoleAccount(ctx context.Context, in *metapb.DeleteConsoleAccountRequest) (*metapb.DeleteConsoleAccountReply, error) {
	_, err := m.t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteConsoleAccount{DeleteConsoleAccount: &fsmpb.DeleteConsoleAccount{Name: in.Name}}})
	return &metapb.DeleteConsoleAccountReply{}, leader.Status(err)
}

func (m *membership) listConsoleAccounts(context.Context, *metapb.ListConsoleAccountsRequest) (*metapb.ListConsoleAccountsReply, error) {
	out := &metapb.ListConsoleAccountsReply{}
	err := m.t.View(func(v *fsm.View) error {
		for _, a := range v.ConsoleAccounts() {
			out.Accounts = append(out.Accounts, withoutHash(a))
		}
		return nil
	})
	return out, leader.Status(err)
}

func withoutHash(a *fsmpb.ConsoleAccount) *metapb.ConsoleAccount {
	return &metapb.ConsoleAccount{Name: a.GetName(), Role: a.GetRole(), ChangedUnix: a.GetChanged()}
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
