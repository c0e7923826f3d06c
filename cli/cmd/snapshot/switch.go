package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

func switchCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "switch VOLUME@NAME", Short: "Have a volume go on from a snapshot",
		Long:    "Have a volume hold again what it held when a snapshot was taken. " + cmdutil.RollbackHelp + " It asks first.",
		Example: "  pstorage -c pcs1 snapshot create demo --name after\n  pstorage -c pcs1 snapshot switch demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runSwitch(cmd.Context(), env, args[0], yes) },
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

func runSwitch(ctx context.Context, env *cmdutil.Env, snapshot string, yes bool) error {
	plan, err := env.Admin().PlanRollback(ctx, snapshot)
	if err == nil {
		err = env.ConfirmRollback(plan, yes)
	}
	if err != nil {
		return err
	}
	v, err := env.Admin().Rollback(ctx, plan)
	return env.Result(v, err, "%s is as it was at %s", v.Name, plan.Snapshot.At())
}
