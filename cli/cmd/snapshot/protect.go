package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func protectCommand(env *cmdutil.Env, name, short string, protected bool) *cobra.Command {
	return &cobra.Command{
		Use: name + " VOLUME@NAME", Short: short,
		Long:    short + ". A volume with a protected snapshot is removed by force only.",
		Example: "  pstorage -c pcs1 snapshot " + name + " demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runProtect(cmd.Context(), env, name, args[0], protected)
		},
	}
}

func runProtect(ctx context.Context, env *cmdutil.Env, verb, name string, protected bool) error {
	s, err := env.Admin().ProtectSnapshot(ctx, name, protected)
	return env.Result(s, err, "%sed %s", verb, s.At())
}
