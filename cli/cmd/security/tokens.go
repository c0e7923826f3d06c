package security

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/invite"
	"pstorage/cli/print"
	"pstorage/meta/trust"
)

type makeTokenOptions struct {
	roles    string
	valid    time.Duration
	reusable bool
	host     bool
}

// MakeTokenCommand returns `pstorage make-token`.
func MakeTokenCommand(env *cmdutil.Env) *cobra.Command {
	var o makeTokenOptions
	cmd := &cobra.Command{
		Use: "make-token", Short: "Create a token for joining the cluster",
		Long: `Create a token for joining the cluster. Anyone who has the token can use it, so protect it like a
password.

With --host, print the "pstorage join" command that sets up a new host. By default, its token grants
all roles, and any number of hosts can use it for one hour.

Otherwise, write a token for "auth-node --token-file" to standard output. One host can use it. With
--reusable, any number of hosts can join with it until it expires or is revoked.`,
		Example: "  pstorage make-token --host\n  pstorage -c pcs1 make-token --roles client --valid 2h >token",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd, env) },
	}
	cmd.Flags().StringVar(&o.roles, "roles", "client", "comma-separated `ROLES` to grant: metadata, chunks, client, admin, viewer")
	cmd.Flags().DurationVar(&o.valid, "valid", 24*time.Hour, "`TIME` until the token expires, up to 720h, or 8760h with --reusable")
	cmd.Flags().BoolVar(&o.reusable, "reusable", false, "let any number of hosts join with the token")
	cmd.Flags().BoolVar(&o.host, "host", false, "print the join command for a new host (implies --reusable, all roles and --valid 1h)")
	return cmd
}

func (o *makeTokenOptions) run(cmd *cobra.Command, env *cmdutil.Env) error {
	if o.host {
		return o.inviteHosts(cmd, env)
	}
	create := env.Admin().CreateToken
	if o.reusable {
		create = env.Admin().CreateReusableToken
	}
	token, id, err := create(cmd.Context(), o.roles, o.valid)
	if err == nil && env.OutIsTerminal() { // scripts may merge both streams
		fmt.Fprintln(env.Err, `This token is for auth-node. To add a host with disks, run "pstorage make-token --host".`)
	}
	return env.Result(map[string]string{"token": token, "id": id}, err, "%s", token)
}

func (o *makeTokenOptions) inviteHosts(cmd *cobra.Command, env *cmdutil.Env) (err error) {
	roles := trust.Everything
	if cmd.Flags().Changed("roles") {
		if roles, err = trust.ParseRoles(o.roles); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	if !cmd.Flags().Changed("valid") {
		o.valid = invite.DefaultValidity
	}
	invitation, err := invite.Create(cmd.Context(), env, roles, o.valid)
	if err != nil {
		return err
	}
	return env.Print(invitation, "%s", invitation.Instructions())
}

// ListTokensCommand returns `pstorage list-tokens`.
func ListTokensCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-tokens", Short: "List the join tokens that can still be used",
		Long: `List the unused and the reusable join tokens that have not expired, with their roles and issuers.
The tokens themselves cannot be shown, because the cluster does not store their secrets.`,
		Example: "  pstorage -c pcs1 list-tokens",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runListTokens),
	}
}

func runListTokens(ctx context.Context, env *cmdutil.Env, _ []string) error {
	all, err := env.Admin().Tokens(ctx)
	return cmdutil.Show(env, all, err, print.TokenTable)
}

// RevokeTokenCommand returns `pstorage revoke-token`.
func RevokeTokenCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke-token ID", Short: "Revoke a join token",
		Long: `Revoke an unused or reusable join token. Specify the ID shown by list-tokens or the token itself.

This does not affect a host that has already joined with the token. Use revoke-node to revoke such a
host.`,
		Example: "  pstorage -c pcs1 revoke-token 5f0c9a1e77d2b340",
		Args:    cmdutil.Exactly("ID"),
		RunE:    env.RunE(runRevokeToken),
	}
}

func runRevokeToken(ctx context.Context, env *cmdutil.Env, args []string) error {
	which := args[0]
	if t, err := invite.Parse(which); err == nil {
		which = t.Join.String()
	}
	id, err := env.Admin().RevokeToken(ctx, which)
	return env.Result(map[string]string{"id": id}, err, "revoked token %s", id)
}
