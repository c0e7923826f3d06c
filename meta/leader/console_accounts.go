package leader

import (
	"context"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// SetConsoleAccount creates or changes an account of the web console.
func (l *Leader) SetConsoleAccount(ctx context.Context, in *metapb.SetConsoleAccountRequest) (*metapb.ConsoleAccount, error) {
	c := &fsmpb.SetConsoleAccount{Create: in.Create, Account: &fsmpb.ConsoleAccount{Name: in.Name, Role: in.Role, Hash: in.Hash, Changed: time.Now().Unix()}}
	account, err := propose[*fsmpb.ConsoleAccount](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetConsoleAccount{SetConsoleAccount: c}})
	if err != nil {
		return nil, Status(err)
	}
	return withoutHash(account), nil
}

// DeleteConsoleAccount deletes an account of the web console.
func (l *Leader) DeleteConsoleAccount(ctx context.Context, in *metapb.DeleteConsoleAccountRequest) (*metapb.DeleteConsoleAccountReply, error) {
	_, err := l.consensus.Propose(ctx,
		&fsmpb.Command{Command: &fsmpb.Command_DeleteConsoleAccount{DeleteConsoleAccount: &fsmpb.DeleteConsoleAccount{Name: in.Name}}})
	return &metapb.DeleteConsoleAccountReply{}, Status(err)
}

// ListConsoleAccounts lists the accounts of the web console, without their password hashes.
func (l *Leader) ListConsoleAccounts(context.Context, *metapb.ListConsoleAccountsRequest) (*metapb.ListConsoleAccountsReply, error) {
	out := &metapb.ListConsoleAccountsReply{}
	err := l.View(func(v *fsm.View) error {
		for _, a := range v.ConsoleAccounts() {
			out.Accounts = append(out.Accounts, withoutHash(a))
		}
		return nil
	})
	return out, Status(err)
}

func withoutHash(a *fsmpb.ConsoleAccount) *metapb.ConsoleAccount {
	return &metapb.ConsoleAccount{Name: a.GetName(), Role: a.GetRole(), ChangedUnix: a.GetChanged()}
}

// replayConsoleAccount describes an account as it is now, or as requested if it has been deleted.
func (l *Leader) replayConsoleAccount(in *metapb.SetConsoleAccountRequest) (*metapb.ConsoleAccount, error) {
	reply := &metapb.ConsoleAccount{Name: in.Name, Role: in.Role}
	err := l.View(func(v *fsm.View) error {
		if a := v.ConsoleAccount(in.Name); a != nil {
			reply = withoutHash(a)
		}
		return nil
	})
	return reply, err
}
