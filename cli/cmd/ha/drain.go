package ha

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

func drainCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.DrainOptions
	cmd := &cobra.Command{
		Use: "drain [NODE]", Short: "Move everything away from a host, for maintenance",
		Long: `Move all resources away from this host, or from NODE, and wait until other hosts serve them.
The host gets no resources until undrain. Clients notice a pause of less than a second.`,
		Example: "  shaman -c pcs1 drain\n  shaman -c pcs1 drain host7",
		Args:    cmdutil.AtMost(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return runDrain(cmd.Context(), env, args, o) },
	}
	cmd.Flags().DurationVar(&o.Wait, "wait", admin.DefaultDrainWait, "how long to wait until nothing is left; 0: not at all")
	return cmd
}

func runDrain(ctx context.Context, env *cmdutil.Env, args []string, o admin.DrainOptions) error {
	node, err := env.Admin().Drain(ctx, nodeArg(args), o)
	if node.Resources > 0 {
		return env.Result(node, err, "host %s is being drained", node.Name)
	}
	return env.Result(node, err, "host %s is drained", node.Name)
}

func undrainCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "undrain [NODE]", Short: "Let a drained host have something again",
		Long:    "Let this host, or NODE, have something again after drain. Nothing moves back by itself.",
		Example: "  shaman -c pcs1 undrain",
		Args:    cmdutil.AtMost(1),
		RunE:    env.RunE(runUndrain),
	}
}

func runUndrain(ctx context.Context, env *cmdutil.Env, args []string) error {
	node, err := env.Admin().Undrain(ctx, nodeArg(args))
	return env.Result(node, err, "host %s can have something again", node.Name)
}
