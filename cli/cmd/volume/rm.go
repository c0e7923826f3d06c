package volume

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

type removeOptions struct{ yes, force bool }

// RemoveCommand returns the command rm.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a volume and its data, or an empty folder",
		Long: "Remove a volume and all its data, or an empty folder. It asks first, and refuses while the volume is in use.",
		Example: `  pstorage -c pcs1 rm demo
  pstorage -c pcs1 rm demo --yes      # from a script
  pstorage -c pcs1 rm demo --force    # even if a client has it open: that client gets errors`,
		Args: cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, true)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), env, args[0]) },
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "do not ask, and remove even a volume in use")
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, name string) error {
	plan, err := env.Admin().PlanRemoveVolume(ctx, name)
	if err == nil && !o.yes && !o.force && plan.Question() != "" {
		err = env.Confirm(plan.Question(), "--yes (or --force)")
	}
	if err != nil {
		return err
	}
	plan.Force = o.force
	return env.Done(env.Admin().RemoveVolume(ctx, plan), "removed %s", plan.Volume.Name)
}
