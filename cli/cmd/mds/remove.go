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
		Use: "rm-mds ID", Short: "Take a metadata server out of the cluster",
		Long: `Take a metadata server out of the cluster. list-services -M shows the ids. If it runs, its daemon ends and says why; it never comes
back: its folder can be removed, and make-mds makes a new server. The one that leads hands over first.

This is refused for the last one, and if too few of the others are up: a cluster goes on only while more than half of its metadata
servers do. -f removes it all the same: then nothing can be changed in the cluster until enough of the others are up.`,
		Example: "  pstorage -c pcs1 list-services -M\n  pstorage -c pcs1 rm-mds 3",
		Args:    cmdutil.Exactly("ID"), ValidArgsFunction: cmdutil.First(ids),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "although too few of the others are up")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	id, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil || id == 0 {
		return cmdutil.Usagef("%q is not the id of a metadata server: list-services -M shows them", args[0])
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
	return env.Done(err, "metadata server %d is no longer part of the cluster; its folder can be removed", id)
}
