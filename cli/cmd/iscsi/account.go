package iscsi

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/targetpb"
)

// Limits of a CHAP secret (RFC 7143, 12.1.3): at least 96 bits, and at most what one length byte
// allows.
const (
	minSecret = 12
	MaxSecret = 255
)

// userFlag adds the flag -u of commands about one CHAP account.
func userFlag(env *cmdutil.Env, cmd *cobra.Command, user *string) {
	cmd.Flags().StringVarP(user, "user", "u", "", "`NAME` of the CHAP account")
	_ = cmd.RegisterFlagCompletionFunc("user", completeAccounts(env))
}

func needUser(user string) error {
	if user == "" {
		return cmdutil.Usagef("which account? Name it with -u, for example: -u user1")
	}
	return nil
}

// Secret asks twice for a new CHAP secret. Without a terminal it reads a line of standard input.
func Secret(env *cmdutil.Env) ([]byte, error) {
	if !env.Interactive {
		line, err := env.SecretLine(MaxSecret)
		if err != nil {
			return nil, err
		}
		return checkSecret([]byte(line))
	}
	first, err := env.Prompt("Enter password: ")
	if err != nil {
		return nil, err
	}
	second, err := env.Prompt("Verify password: ")
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(first, second) {
		return nil, cmdutil.Usagef("the two passwords differ")
	}
	return checkSecret(first)
}

func checkSecret(secret []byte) ([]byte, error) {
	if len(secret) < minSecret || len(secret) > MaxSecret {
		return nil, cmdutil.Usagef("a CHAP password has %d to %d bytes (Windows takes 16 at most)", minSecret, MaxSecret)
	}
	return secret, admin.RefuseBlank(string(secret))
}

func accountCreateCommand(env *cmdutil.Env) *cobra.Command {
	return accountCommand(env, "account-create", "Create a CHAP account",
		"Create a CHAP account, which targets are bound to with create -u or set -u. The password is asked for; without a terminal it is a line of standard input.",
		"create account", func(ctx context.Context, targets targetpb.TargetsClient, r *targetpb.AccountRequest) (*targetpb.Account, error) {
			return targets.CreateAccount(ctx, r)
		})
}

func accountSetCommand(env *cmdutil.Env) *cobra.Command {
	return accountCommand(env, accountSet, "Change the password of a CHAP account",
		"Change the password of a CHAP account. It holds for logins from then on; sessions that are there stay. The password is asked for; without a terminal it is a line of standard input.",
		"set account", func(ctx context.Context, targets targetpb.TargetsClient, r *targetpb.AccountRequest) (*targetpb.Account, error) {
			return targets.SetAccount(ctx, r)
		})
}

// accountSet is the name of the command that changes an account. It does not create accounts.
const accountSet = "account-set"

// lookForAccount checks whether an account exists, as want demands, before the command asks for a
// secret.
func lookForAccount(env *cmdutil.Env, cmd *cobra.Command, user string, want bool) error {
	return withTargets(env, cmd, "account "+user, func(ctx context.Context, targets targetpb.TargetsClient) error {
		reply, err := targets.ListAccounts(ctx, &targetpb.ListAccountsRequest{User: user})
		there := len(reply.GetAccounts()) > 0
		switch {
		case err != nil && status.Code(err) != codes.NotFound:
			return err
		case want && !there:
			return status.Errorf(codes.NotFound, "account %s: no such account", user)
		case !want && there:
			return status.Errorf(codes.AlreadyExists, "account %s: it is there already (%s changes its password)", user, accountSet)
		}
		return nil
	})
}

func accountCommand(env *cmdutil.Env, name, short, long, what string, call func(context.Context, targetpb.TargetsClient, *targetpb.AccountRequest) (*targetpb.Account, error)) *cobra.Command {
	request := &targetpb.AccountRequest{}
	cmd := &cobra.Command{
		Use: name + " -u NAME", Short: short, Long: long,
		Example: fmt.Sprintf("  pstorage-iscsi -c pcs1 %s -u user1\n  head -c 12 /dev/urandom | base64 | pstorage-iscsi -c pcs1 %s -u user1", name, name),
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := needUser(request.User); err != nil {
				return err
			}
			if err := lookForAccount(env, cmd, request.User, name == accountSet); err != nil {
				return err
			}
			if request.Secret, err = Secret(env); err != nil {
				return err
			}
			return withTargets(env, cmd, what+" "+request.User, func(ctx context.Context, targets targetpb.TargetsClient) error {
				account, err := call(ctx, targets, request)
				if err != nil || !env.JSON {
					return err
				}
				return print.JSON(env.Out, views.NewAccounts([]*targetpb.Account{account})[0])
			})
		},
	}
	userFlag(env, cmd, &request.User)
	return cmd
}

func accountListCommand(env *cmdutil.Env) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "account-list [-u NAME]", Short: "List CHAP accounts, or the targets that one is assigned to",
		Example: "  pstorage-iscsi -c pcs1 account-list\n  pstorage-iscsi -c pcs1 account-list -u user1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withTargets(env, cmd, "list accounts", func(ctx context.Context, targets targetpb.TargetsClient) error {
				reply, err := targets.ListAccounts(ctx, &targetpb.ListAccountsRequest{User: user})
				if err != nil {
					return err
				}
				shown := views.NewAccounts(reply.GetAccounts())
				if user != "" && len(shown) != 1 {
					return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("there is no account %s (%q shows them)", user, "pstorage-iscsi account-list"))
				}
				return env.Show(shown, func(w io.Writer) error { return accountLines(w, shown, user != "") })
			})
		},
	}
	userFlag(env, cmd, &user)
	return cmd
}

// accountLines writes the accounts or, with targets, the targets of a single account.
func accountLines(w io.Writer, accounts []views.Account, targets bool) error {
	var text bytes.Buffer
	for _, x := range accounts {
		if !targets {
			fmt.Fprintln(&text, x.User)
			continue
		}
		for _, name := range x.Targets {
			fmt.Fprintln(&text, name)
		}
	}
	_, err := w.Write(text.Bytes())
	return err
}

func accountDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "account-delete -u NAME", Short: "Delete a CHAP account that no target uses",
		Example: "  pstorage-iscsi -c pcs1 account-delete -u user1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := needUser(user); err != nil {
				return err
			}
			return withTargets(env, cmd, "delete account "+user, func(ctx context.Context, targets targetpb.TargetsClient) error {
				_, err := targets.DeleteAccount(ctx, &targetpb.DeleteAccountRequest{User: user})
				return err
			})
		},
	}
	userFlag(env, cmd, &user)
	return cmd
}
