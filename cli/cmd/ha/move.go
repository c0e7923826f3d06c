package ha

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

type moveOptions struct {
	force bool
	wait  time.Duration
}

func moveToCommand(env *cmdutil.Env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use: "move-to RESOURCE [NODE]", Short: "Move a resource to another host",
		Long: "Move a resource to NODE, or to the most suitable other host. NODE is a host name or host ID.\n\n" +
			"The new host prepares the resource while the old host still serves it, so clients see a pause of\n" +
			"less than a second.",
		Example: "  shaman -c pcs1 move-to iscsi:iqn.2014-04.com.pstorage:test1 host2\n  shaman -c pcs1 move-to nfs",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmdutil.Usagef("RESOURCE is missing")
			}
			return cmdutil.AtMost(2)(nil, args)
		},
		ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE:              env.RunE(o.moveTo),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "move even if client requests do not complete in time; clients may get errors")
	cmd.Flags().DurationVar(&o.wait, "wait", admin.DefaultMoveWait, "maximum time to wait for the move")
	return cmd
}

func (o *moveOptions) moveTo(ctx context.Context, env *cmdutil.Env, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	r, err := env.Admin().MoveResource(ctx, args[0], nodeArg(args[1:]).Name, o.force)
	return env.ShowJSON(r, env.Done(err, "%s is now on host %s", r.Name, r.Node))
}

func moveFromCommand(env *cmdutil.Env) *cobra.Command {
	var o moveOptions
	cmd := &cobra.Command{
		Use: "move-from [NODE]", Short: "Move all resources off a host without draining it",
		Long: `Move the resources of this host, or of NODE, to the most suitable other hosts, one at a time. Broken
and stopped resources are not moved.

Unlike "drain", this command leaves the host eligible to receive resources.`,
		Example: "  shaman -c pcs1 move-from\n  shaman -c pcs1 move-from host7",
		Args:    cmdutil.AtMost(1),
		RunE:    env.RunE(o.moveFrom),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "move even if client requests do not complete in time; clients may get errors")
	cmd.Flags().DurationVar(&o.wait, "wait", admin.DefaultDrainWait, "maximum time to wait for all moves")
	return cmd
}

func (o *moveOptions) moveFrom(ctx context.Context, env *cmdutil.Env, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	moves, err := env.Admin().Evacuate(ctx, nodeArg(args), admin.EvacuateOptions{Force: o.force, Progress: func(m views.HAMove) {
		if m.Error != "" {
			fmt.Fprintf(env.Err, "%s: %s\n", m.Resource, m.Error)
		} else {
			env.Say("%s is now on host %s", m.Resource, m.Node)
		}
	}})
	if moves == nil {
		return err
	}
	return cmp.Or(env.ShowJSON(moves, nil), err)
}

func drainCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.DrainOptions
	cmd := &cobra.Command{
		Use: "drain [NODE]", Short: "Drain a host for maintenance",
		Long: `Move all resources off this host, or off NODE, and wait until other hosts serve them. Clients see a
pause of less than a second.

The host receives no resources until you run "undrain".`,
		Example: "  shaman -c pcs1 drain\n  shaman -c pcs1 drain host7",
		Args:    cmdutil.AtMost(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return runDrain(cmd.Context(), env, args, o) },
	}
	cmd.Flags().DurationVar(&o.Wait, "wait", admin.DefaultDrainWait, "maximum time to wait for the drain; 0 returns immediately")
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
		Use: "undrain [NODE]", Short: "Return a drained host to service",
		Long:    "Allow this host, or NODE, to receive resources again after \"drain\". Resources do not move back\nautomatically.",
		Example: "  shaman -c pcs1 undrain",
		Args:    cmdutil.AtMost(1),
		RunE:    env.RunE(runUndrain),
	}
}

func runUndrain(ctx context.Context, env *cmdutil.Env, args []string) error {
	node, err := env.Admin().Undrain(ctx, nodeArg(args))
	return env.Result(node, err, "host %s can receive resources again", node.Name)
}
