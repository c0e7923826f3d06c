package hosts

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
)

type shutdownOptions struct {
	plan          plan.Options
	force, cancel bool
}

// ShutdownCommand returns `pstorage shutdown`.
func ShutdownCommand(env *cmdutil.Env) *cobra.Command {
	var o shutdownOptions
	cmd := &cobra.Command{
		Use: "shutdown", Short: "Shut the whole cluster down",
		Long: `Stop the front ends, mounts, chunk servers and metadata servers on all hosts, in that order. When
the command returns, all data is on disk, and you can power the hosts off. It refuses while clients
have volumes open or initiators are connected.

The cluster starts by itself when the hosts boot, in any order. Rebuilds and failovers stay
suspended until all daemons are back, or for 10 minutes after the metadata servers have a quorum.
Use --cancel to end that wait early.`,
		Example: "  pstorage shutdown --dry-run\n  pstorage shutdown -y",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "cut off clients, and continue if a daemon does not stop cleanly")
	cmd.Flags().BoolVar(&o.cancel, "cancel", false, "resume rebuilds and failovers without the daemons that are still down")
	o.plan.AddFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("cancel", "dry-run")
	return cmd
}

func (o *shutdownOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.cancel {
		return env.Result(map[string]bool{"shut_down": false}, env.Admin().CancelShutdown(ctx), "rebuilds and failovers are enabled")
	}
	p, err := env.Admin().PlanShutdown(ctx, o.force, func(string) {})
	if err != nil {
		return err
	}
	env.Warn(views.Map(p.Warnings, views.Printable))
	steps := plan.Plan{
		{Title: "suspend rebuilds and failovers, and stop all front ends and mounts", Destructive: true,
			Run: func(ctx context.Context, progress plan.Progress) (err error) {
				if p, err = env.Admin().PlanShutdown(ctx, o.force, texts(progress)); err != nil { // the confirmation may have taken long
					return err
				}
				return p.StopFrontEnds(ctx, texts(progress))
			}},
		{Title: "stop all chunk servers", Run: func(ctx context.Context, progress plan.Progress) error {
			return p.StopChunkServers(ctx, texts(progress))
		}},
		{Title: "stop all metadata servers", Run: func(ctx context.Context, progress plan.Progress) error {
			return p.StopMetadataServers(ctx, texts(progress))
		}},
	}
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	return env.Print(map[string]bool{"shut_down": true}, "the cluster is shut down, and starts again when its hosts boot")
}
