package scrub

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

type outdatedOptions struct{ yes, force, dryRun bool }

// RecoverOutdatedCommand returns `pstorage recover-outdated`.
func RecoverOutdatedCommand(env *cmdutil.Env) *cobra.Command {
	var o outdatedOptions
	cmd := &cobra.Command{
		Use: "recover-outdated VOLUME|DIRECTORY", Short: "Continue from outdated replicas after losing the current ones",
		Long: `Continue from replicas that were dropped earlier, in the chunks whose current replicas are all down
or lost. Use it only if those cannot be brought back, because their newer data is given up. It
works before and after "rm-cs -f", and keeps blocks that were written since.

The chunks return to the time when the replicas were dropped, while other chunks stay current. Check
the volume's file system or database afterward, and then clear the warning with acknowledge-loss.
Later snapshots read older data too. The next backup and mirror transfer read the whole volume.

Snapshots that the replicas hold completely do not need this command. They are readable once the
lost servers are dropped. To copy the outdated data without changing the volume, use cs-export.`,
		Example: "  pstorage -c pcs1 recover-outdated --dry-run /\n  pstorage -c pcs1 recover-outdated db",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes), RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show the volumes, servers and snapshots concerned")
	cmd.Flags().BoolVar(&o.force, "force", false, "continue even if a volume is in use")
	return cmd
}

func (o *outdatedOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	plan, err := env.Admin().PlanOutdatedRecovery(ctx, args[0])
	if err != nil {
		return err
	}
	if o.dryRun || len(plan.Volumes) == 0 {
		return env.Result(plan.Volumes, nil, "%v", plan)
	}
	if !o.yes {
		if err := env.Confirm(plan.Question(), "-y"); err != nil {
			return err
		}
	}
	if _, err := plan.Start(ctx, o.force); err != nil {
		return err
	}
	return env.Result(plan.Volumes, plan.Wait(ctx), `recovered %s from outdated replicas; check the data, and then run "pstorage acknowledge-loss"`, args[0])
}
