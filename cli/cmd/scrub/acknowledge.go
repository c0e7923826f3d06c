package scrub

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// AcknowledgeLossCommand returns `pstorage acknowledge-loss`.
func AcknowledgeLossCommand(env *cmdutil.Env) *cobra.Command {
	var o acknowledgeOptions
	cmd := &cobra.Command{
		Use: "acknowledge-loss VOLUME|DIRECTORY", Short: "Accept a data loss and clear its alarm",
		Long: `Accept the lost blocks of a volume and its snapshots, or of all volumes and files below a directory.
They no longer affect the cluster's health or raise an alert. A further loss is reported again.

The command changes no data, so reads of the lost blocks still fail. If you overwrite the blocks and
delete the snapshots that have them, the alarm clears without this command.

It also clears the warning about lost unflushed writes, and cancels an unfinished recover-packed.

After a crash or power failure, chunks may be waiting for a chunk server that is down. With
--continue, they continue at once with the available replicas. Unflushed writes and blocks that only
that server has are then lost, which is reported as a new warning. The server can rejoin later.`,
		Example: "  pstorage -c pcs1 acknowledge-loss db\n  pstorage -c pcs1 acknowledge-loss /\n  pstorage -c pcs1 acknowledge-loss --continue db",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.Continue, "continue", false, "stop waiting for chunk servers that are down after a crash")
	return cmd
}

type acknowledgeOptions struct{ admin.AcknowledgeOptions }

func (o *acknowledgeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	loss, err := env.Admin().Scrubber().Acknowledge(ctx, args[0], o.AcknowledgeOptions)
	return env.Result(loss, err, "%v", loss)
}
