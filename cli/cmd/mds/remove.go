package mds

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

type removeOptions struct {
	force, yes bool
}

// RemoveCommand returns `pstorage rm-mds`.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	ids := cmdutil.CompleteFrom(env, (*admin.Client).MetadataServers, func(m views.MDS) string {
		return fmt.Sprintf("%d\t%s, %s", m.ID, m.Status, m.Address)
	})
	cmd := &cobra.Command{
		Use: "rm-mds ID", Short: "Remove a metadata server from the cluster",
		Long: `Permanently remove a metadata server from the cluster. Run "pstorage list-services -M" to find its
ID. If the server is the leader, it hands over leadership first. Its daemon then exits, and you can
delete its directory. If only two voters remain, a standby gets the vote. To replace the server, run
join on its host. In a cluster that was set up manually or has five voters, use make-mds.

The last metadata server cannot be removed. The command also refuses a removal if too few of the
remaining servers are running to form a quorum. The -f flag overrides this check, but the cluster
then accepts no changes until the quorum is restored.`,
		Example: "  pstorage -c pcs1 list-services -M\n  pstorage -c pcs1 rm-mds 3",
		Args:    cmdutil.Exactly("ID"), ValidArgsFunction: cmdutil.First(ids),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "remove the server even if the cluster loses its quorum")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	id, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil || id == 0 {
		return cmdutil.Usagef("invalid metadata server ID %q; run \"pstorage list-services -M\" to list the IDs", args[0])
	}
	if !o.yes {
		plan, err := env.Admin().PlanRemoveMetadataServer(ctx, id)
		if err != nil {
			return err
		}
		if err := env.Confirm(plan.Question(), "-y"); err != nil {
			return err
		}
	}
	err = env.Admin().RemoveMetadataServer(ctx, id, o.force)
	return env.Done(err, "metadata server %d was removed from the cluster; you can delete its directory", id)
}
