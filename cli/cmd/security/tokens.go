package security

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type makeTokenOptions struct {
	roles string
	valid time.Duration
}

// MakeTokenCommand returns `pstorage make-token`.
func MakeTokenCommand(env *cmdutil.Env) *cobra.Command {
	var o makeTokenOptions
	cmd := &cobra.Command{
		Use: "make-token", Short: "Make a token with which one machine can join the cluster",
		Long: `Make a token with which one machine can join the cluster (auth-node --token-file), once, and write it to standard output.
Whoever has it can join: hand it on like a password.`,
		Example: "  pstorage -c pcs1 make-token --roles client --valid 2h >token",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.roles, "roles", "client", "comma-separated `ROLE`s of the machine (metadata, chunks, client, admin, viewer)")
	cmd.Flags().DurationVar(&o.valid, "valid", 24*time.Hour, "for how long it can be used, at most 720h")
	return cmd
}

func (o *makeTokenOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	token, id, err := env.Admin().CreateToken(ctx, o.roles, o.valid)
	return env.Result(map[string]string{"token": token, "id": id}, err, "%s", token)
}

// ListTokensCommand returns `pstorage list-tokens`.
func ListTokensCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-tokens", Short: "List the tokens with which a machine can still join",
		Long:    "List the tokens that are unused and have not expired, with their roles and issuers.\nThe cluster does not store their secrets.",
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
		Use: "revoke-token ID", Short: "Revoke an unused token",
		Long: "Revoke an unused token, given its ID (list-tokens) or the token itself.\n" +
			"A machine that has already joined with it stays: revoke that with revoke-node.",
		Example: "  pstorage -c pcs1 revoke-token 5f0c9a1e77d2b340",
		Args:    cmdutil.Exactly("ID"),
		RunE:    env.RunE(runRevokeToken),
	}
}

func runRevokeToken(ctx context.Context, env *cmdutil.Env, args []string) error {
	id, err := env.Admin().RevokeToken(ctx, args[0])
	return env.Result(map[string]string{"id": id}, err, "token %s is revoked", id)
}
