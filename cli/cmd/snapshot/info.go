package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

func infoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME@NAME", Short: "Show a snapshot",
		Long:    "Show a snapshot in detail, named as VOLUME@NAME, VOLUME@UUID, or by its UUID alone.",
		Example: "  pstorage -c pcs1 snapshot info demo@before-upgrade\n  pstorage -c pcs1 snapshot info a1f54314-bc06-40c6-a587-965feb9d85bb",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runInfo(cmd.Context(), env, args[0]) },
	}
}

func runInfo(ctx context.Context, env *cmdutil.Env, name string) error {
	s, err := env.Admin().Snapshot(ctx, name)
	return cmdutil.Show(env, s, err, print.SnapshotText)
}
