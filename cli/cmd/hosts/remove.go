package hosts

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
)

type removeOptions struct {
	plan          plan.Options
	force, cancel bool
}

func removeCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "remove HOST", Aliases: []string{"rm"}, Short: "Remove a running or dead host from the cluster",
		Long: `Permanently remove a host. Its targets move to other hosts, and its volumes are detached. Running
chunk servers are drained, and the replicas of those that are down are rebuilt. Then its metadata
server is removed, it leaves high availability, and its certificate is revoked.

The cluster completes the removal in the background if the command is interrupted. Repeat the
command to follow it, or use --cancel to keep the servers that have not been removed yet.

The command refuses if the remaining hosts cannot hold all replicas, or if clients on the host have
volumes open. With --force, it cuts those clients off, and it removes a dead host before you add its
replacement. It never accepts the loss of data or of the quorum.`,
		Example: "  pstorage host remove b3\n  pstorage host remove --cancel b3",
		Args:    cmdutil.Exactly("HOST"), ValidArgsFunction: cmdutil.First(completeHosts(env)),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "remove the host even if it has volumes open, or is dead and has no replacement yet")
	cmd.Flags().BoolVar(&o.cancel, "cancel", false, "stop a removal that is in progress")
	o.plan.AddFlags(cmd)
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	c := env.Admin()
	if o.cancel {
		if o.force || o.plan.DryRun {
			return cmdutil.Usagef("--cancel cannot be combined with --force or --dry-run")
		}
		return env.Done(c.CancelRemoveHost(ctx, args[0]), "the removal of host %s was canceled", args[0])
	}
	removal, err := c.PlanRemoveHost(ctx, args[0], o.force)
	if errors.Is(err, admin.ErrHostRemoved) {
		return env.Done(nil, "%v", err)
	}
	if err != nil {
		return err
	}
	warn(env, removal)
	if err := removalSteps(c, removal).Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	return env.Done(nil, "host %s was removed from the cluster", removal.Host.Name)
}

// removalSteps starts the removal in the first step. The others only follow it.
func removalSteps(c *admin.Client, removal *admin.HostPlan) (steps plan.Plan) {
	for i, step := range removal.RemovalSteps() {
		run := func(ctx context.Context, progress plan.Progress) error {
			if i == 0 {
				// A removal that was in progress may have ended since the plan.
				if err := c.RemoveHost(ctx, removal); err != nil && admin.CodeOf(err) != admin.NotFound {
					return err
				}
			}
			return c.AwaitRemoval(ctx, removal, step, texts(progress))
		}
		steps = append(steps, plan.Step{Title: step.Title, Destructive: step.Destructive, Run: run})
	}
	return steps
}
