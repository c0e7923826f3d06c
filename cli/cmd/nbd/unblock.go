package nbd

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func unblockCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "unblock NAME CLIENT", Short: "Admit a host again after a rollback or a reused name",
		Long: `Admit a host's NBD clients to a volume that was rolled back, or whose name was reused.

This is "pstorage claims clear" for an address whose claim is stale. Stop the old guest or client
first, because it would corrupt the new data. NAME is the volume or export, and CLIENT is the address
that the refusal or "pstorage claims list" shows.`,
		Example: "  pstorage nbd unblock vm1 10.0.0.7",
		Args:    cmdutil.Exactly("NAME", "CLIENT"), ValidArgsFunction: env.CompleteVolumes,
		RunE: env.RunE(runUnblock),
	}
}

func runUnblock(ctx context.Context, env *cmdutil.Env, args []string) error {
	if err := env.Admin().UnblockNBDClient(ctx, args[0], args[1]); err != nil {
		return err
	}
	env.Say("%s can connect to %s again", args[1], args[0])
	return nil
}
