package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func deleteCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete VOLUME@NAME...", Short: "Delete snapshots",
		Long: `Delete snapshots. What later snapshots, or the volume itself, still need is merged into them, in the background, and the rest of the space given back. Volumes may be
in use. It asks first, and refuses what is protected.`,
		Example: `  pstorage -c pcs1 snapshot delete demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@monday demo@tuesday --yes    # from a script`,
		Args: cmdutil.AtLeast("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runDelete(cmd.Context(), env, args, yes) },
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

func runDelete(ctx context.Context, env *cmdutil.Env, names []string, yes bool) error {
	plan, err := env.Admin().PlanDeleteSnapshots(ctx, names...)
	if err == nil && !yes {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err != nil {
		return err
	}
	return env.Done(env.Admin().DeleteSnapshots(ctx, plan), "deleted %s", plan.Names())
}
