package iscsi

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/dhchap"
)

// userFlag adds the flag -u of commands about one CHAP account.
func userFlag(env *cmdutil.Env, cmd *cobra.Command, user *string) {
	cmd.Flags().StringVarP(user, "user", "u", "", "`NAME` of the CHAP account")
	_ = cmd.RegisterFlagCompletionFunc("user", completeAccounts(env))
}

func completeAccounts(env *cmdutil.Env) cobra.CompletionFunc {
	list := func(c *admin.Client, ctx context.Context) ([]views.Account, error) { return c.CHAPAccounts(ctx, "") }
	return cmdutil.CompleteFrom(env, list, func(a views.Account) string { return a.User })
}

func accountCreateCommand(env *cmdutil.Env) *cobra.Command {
	return accountCommand(env, "account-create", true, "Create a CHAP account",
		"Create a CHAP account. Assign it to a target with \"create -u\" or \"set -u\".")
}

func accountSetCommand(env *cmdutil.Env) *cobra.Command {
	return accountCommand(env, "account-set", false, "Change the password of a CHAP account",
		"Change the password of a CHAP account. The new password applies to new logins, and existing sessions\ncontinue.")
}

func accountCommand(env *cmdutil.Env, name string, create bool, short, long string) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: name + " -u NAME", Short: short,
		Long: long + "\n\n" +
			"The command prompts for the password, which must be 12 to 255 bytes long. Without a terminal, it\n" +
			"reads one line from standard input.",
		Example: fmt.Sprintf("  pstorage-iscsi -c pcs1 %s -u user1\n  head -c 12 /dev/urandom | base64 | pstorage-iscsi -c pcs1 %[1]s -u user1", name),
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runAccount(cmd.Context(), env, cmd, user, create) },
	}
	userFlag(env, cmd, &user)
	return cmd
}

func runAccount(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, user string, create bool) error {
	if err := env.Admin().CheckCHAPAccount(ctx, user, create); err != nil {
		return err
	}
	secret, err := env.NewSecret(admin.MaxCHAPSecret)
	if err != nil {
		return err
	}
	if _, err := dhchap.Parse([]byte(secret)); err != nil && isNVMe(cmd) {
		return cmdutil.Usagef("%v", err)
	}
	account, err := env.Admin().PutCHAPAccount(ctx, user, []byte(secret), create)
	return env.ShowJSON(account, err)
}

func accountListCommand(env *cmdutil.Env) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "account-list [-u NAME]", Short: "List CHAP accounts or the targets that use one",
		Long:    `List all CHAP accounts. With -u, list the targets that use that account. Passwords are never shown.`,
		Example: "  pstorage-iscsi -c pcs1 account-list\n  pstorage-iscsi -c pcs1 account-list -u user1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runAccountList(cmd.Context(), env, user) },
	}
	userFlag(env, cmd, &user)
	return cmd
}

func runAccountList(ctx context.Context, env *cmdutil.Env, user string) error {
	accounts, err := env.Admin().CHAPAccounts(ctx, user)
	for _, a := range accounts {
		lines := []string{a.User}
		if user != "" {
			lines = a.Targets
		}
		for _, line := range lines {
			env.Say("%s", line)
		}
	}
	return env.ShowJSON(accounts, err)
}

func accountDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var user string
	cmd := &cobra.Command{
		Use: "account-delete -u NAME", Short: "Delete an unused CHAP account",
		Long: `Delete a CHAP account. The command fails if a target or host group uses the account; remove the
account from it first with "set" or "group-set".`,
		Example: "  pstorage-iscsi -c pcs1 account-delete -u user1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return env.Admin().DeleteCHAPAccount(cmd.Context(), user) },
	}
	userFlag(env, cmd, &user)
	return cmd
}
