package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

func listCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list [VOLUME]", Short: "List the snapshots of a volume, or all",
		Long: `List snapshots, oldest first. PARENT: what the volume had begun with when it was taken; C: what the volume has now began with the snapshot marked;
P: protected.`,
		Example: `  pstorage -c pcs1 snapshot list
  pstorage -c pcs1 snapshot list demo --json`,
		Args: cmdutil.AtMost(1), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runList(cmd.Context(), env, args) },
	}
}

func runList(ctx context.Context, env *cmdutil.Env, args []string) (err error) {
	var list []views.Snapshot
	if len(args) == 0 {
		list, err = env.Admin().AllSnapshots(ctx)
	} else {
		list, err = env.Admin().ListSnapshots(ctx, args[0])
	}
	return cmdutil.Show(env, list, err, print.SnapshotTable)
}
