package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

func usageCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "usage VOLUME", Short: "Show how much snapshots hold, and what was written for each",
		Long: `Show, by 4 KiB block and exactly, how much data each snapshot of a volume shows, how much of that was written since the one before it, and the space that takes on all replicas together. What
the volume has since its newest snapshot is not among it: pstorage stat VOLUME.`,
		Example: "  pstorage -c pcs1 snapshot usage demo",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return runUsage(ctx, env, args[0]) })
		},
	}
}

func runUsage(ctx context.Context, env *cmdutil.Env, volume string) error {
	usage, err := env.Admin().SnapshotUsage(ctx, volume)
	return cmdutil.Show(env, usage, err, print.UsageTable)
}
