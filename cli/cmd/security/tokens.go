package security

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type makeTokenOptions struct {
	roles    string
	valid    time.Duration
	reusable bool
}

// MakeTokenCommand returns `pstorage make-token`.
func MakeTokenCommand(env *cmdutil.Env) *cobra.Command {
	var o makeTokenOptions
	cmd := &cobra.Command{
		Use: "make-token", Short: "Create a token for joining the cluster",
		Long: `Create a token and write it to standard output. One host can use the token to join the cluster with
"auth-node --token-file". Anyone who has the token can use it, so protect it like a password.

With --reusable, any number of hosts can join with the token until it expires or is revoked.`,
		Example: "  pstorage -c pcs1 make-token --roles client --valid 2h >token",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.roles, "roles", "client", "comma-separated `ROLES` to grant: metadata, chunks, client, admin, viewer")
	cmd.Flags().DurationVar(&o.valid, "valid", 24*time.Hour, "`TIME` until the token expires, up to 720h, or 8760h with --reusable")
	cmd.Flags().BoolVar(&o.reusable, "reusable", false, "let any number of hosts join with the token")
	return cmd
}

func (o *makeTokenOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	create := env.Admin().CreateToken
	if o.reusable {
		create = env.Admin().CreateReusableToken
	}
	token, id, err := create(ctx, o.roles, o.valid)
	return env.Result(map[string]string{"token": token, "id": id}, err, "%s", token)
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
	id, err := env.Admin().RevokeToken(ctx, args[0])
	return env.Result(map[string]string{"id": id}, err, "revoked token %s", id)
}
