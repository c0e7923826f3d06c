package security

import (
	"cmp"
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// APITokenCommand returns `pstorage api-token`.
func APITokenCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "api-token", Short: "Manage the bearer tokens of the REST API",
		Long: `Create, list and revoke the tokens with which programs authenticate to the REST API. All subcommands
require the admin role. To let a host join the cluster, use make-token instead.`,
		Example: "  pstorage -c pcs1 api-token create monitoring --role viewer\n  pstorage -c pcs1 api-token list",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(apiTokenCreateCommand(env), apiTokenListCommand(env), apiTokenRevokeCommand(env))
	return cmd
}

type apiTokenOptions struct {
	token   admin.APITokenOptions
	expires string
}

func apiTokenCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o apiTokenOptions
	cmd := &cobra.Command{
		Use: "create NAME --role ROLE", Short: "Create an API token and print it",
		Long: `Create an API token and write it to standard output. The cluster stores only a hash, so the token
cannot be shown again. Protect it like a password.

A viewer has read-only access. A provisioner can also manage volumes and snapshots. An admin can use
the whole API. With --directory, the token has access only to that directory and its contents.`,
		Example: `  pstorage -c pcs1 api-token create monitoring --role viewer >token
  pstorage -c pcs1 api-token create team-a --role provisioner --directory team-a --expires 90d`,
		Args: cmdutil.Exactly("NAME"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.token.Role, "role", "", "`ROLE` of the token: viewer, provisioner or admin")
	cmd.Flags().StringVar(&o.token.Directory, "directory", "", "confine the token to the existing directory `DIR`")
	cmd.Flags().StringVar(&o.expires, "expires", "", "`TIME` until the token expires, such as 12h or 90d (default never)")
	roles := []string{admin.RoleViewer, admin.RoleProvisioner, admin.RoleAdmin}
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("directory", env.CompleteNames(false, true))
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		for name, value := range map[string]*string{"directory": &o.token.Directory, "expires": &o.expires} {
			if cmd.Flags().Changed(name) && *value == "" { // an unset shell variable must not widen the token
				return cmdutil.Usagef("--%s must not be empty", name)
			}
		}
		return nil
	}
	return cmd
}

// newAPIToken is the only view that has the secret.
type newAPIToken struct {
	Token string `json:"token"`
	views.APIToken
}

func (o *apiTokenOptions) run(ctx context.Context, env *cmdutil.Env, args []string) (err error) {
	if o.token.Role == "" {
		return cmdutil.Usagef("--role is required: viewer, provisioner or admin")
	}
	if o.token.Lifetime, err = admin.ParseLifetime(o.expires); err != nil {
		return err
	}
	secret, token, err := env.Admin().CreateAPIToken(ctx, args[0], o.token)
	return env.Result(newAPIToken{secret, token}, err, "%s", secret)
}

func apiTokenListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List API tokens",
		Long:    "List the API tokens, without their secrets. An expired token is listed until you revoke it.",
		Example: "  pstorage -c pcs1 api-token list", Args: cmdutil.Exactly(),
		RunE: env.RunE(runListAPITokens),
	}
}

func runListAPITokens(ctx context.Context, env *cmdutil.Env, _ []string) error {
	all, err := env.Admin().APITokens(ctx)
	return cmdutil.Show(env, all, err, func(w io.Writer, all []views.APIToken) error {
		return print.List(w, []string{"NAME", "ROLE", "DIRECTORY", "EXPIRES (UTC)", "CREATED FROM"}, all, func(t views.APIToken) []string {
			return []string{t.Name, t.Role, cmp.Or(t.Directory, "-"), t.Expiry(), t.Creator}
		})
	})
}

func apiTokenRevokeCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME", Short: "Revoke an API token",
		Long: `Revoke an API token. Every metadata server rejects the token as soon as the command returns. Requests
that are already running and tasks that the token has started continue.`,
		Example: "  pstorage -c pcs1 api-token revoke monitoring", Args: cmdutil.Exactly("NAME"),
		ValidArgsFunction: cmdutil.First(cmdutil.CompleteFrom(env, (*admin.Client).APITokens, func(t views.APIToken) string { return t.Name })),
		RunE:              env.RunE(runRevokeAPIToken),
	}
}

func runRevokeAPIToken(ctx context.Context, env *cmdutil.Env, args []string) error {
	return env.Result(map[string]string{"name": args[0]}, env.Admin().RevokeAPIToken(ctx, args[0]), "revoked API token %s", args[0])
}
