package volume

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// ClaimsCommand returns the command claims.
func ClaimsCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "claims", Short: "List and clear the claims of NBD and iSCSI clients",
		Long: `A claim records the data that an NBD address or an iSCSI initiator uses under a name. It ends when
the client disconnects cleanly. After a rollback, or if the name is reused, a client that still has
a claim to the old data is refused, because its caches would corrupt the new data.`,
		Example: "  pstorage -c pcs1 claims list\n  pstorage -c pcs1 claims clear vm1 10.0.0.7",
	}
	cmd.AddCommand(claimsListCommand(env), claimsClearCommand(env))
	return cmd
}

func claimsListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"ls"}, Short: "List the claims of clients",
		Long: `List all claims, or those of a volume, an NBD export or a LUN (TARGET/NUMBER).

STATE is current while the name leads to the client's data, and stale once it does not. It is
refused if the client has tried to connect since.`,
		Example: "  pstorage -c pcs1 claims list\n  pstorage -c pcs1 claims list san1/9 --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			list, err := env.Admin().Claims(ctx, cmp.Or(args...))
			return cmdutil.Show(env, list, err, print.ClaimTable)
		}),
	}
}

func claimsClearCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "clear NAME CLIENT", Short: "Clear the claims of a client that has stopped",
		Long: `Clear the claims of a client to a volume, an NBD export or a LUN (TARGET/NUMBER). CLIENT is an
address or an initiator name.

Stop the guest first, or remove its device with all paths. Otherwise, it can reconnect after a
rollback or under a reused name, and corrupt the new data.`,
		Example: "  pstorage -c pcs1 claims clear vm1 10.0.0.7\n  pstorage -c pcs1 claims clear san1/9 iqn.1993-08.org.debian:01:host1",
		Args:    cmdutil.Exactly("NAME", "CLIENT"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			cleared, err := env.Admin().ClearClaims(ctx, args[0], args[1])
			return env.Result(cleared, err, "cleared the claims of %s to %s", args[1], args[0])
		}),
	}
}
