package iscsi

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

func targetMoveCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "move -t IQN", Short: "Move a target to this host, while it is in use",
		Long: `Move a target to this host from the one where it is registered, while it is in use: it is stopped there, registered here, and started. Its initiators are told
that their sessions end, log in again, and find the same disks and reservations. Its addresses have to be moved to this host, too; the target comes up as soon as
they are there.`,
		Example: "  pstorage-iscsi -c pcs1 move -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.move),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "how long to wait at most until it has stopped there, and then until it runs here")
	return cmd
}

func (o *stateOptions) move(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().MoveTarget(ctx, o.target, o.wait(env))
	return env.ShowJSON(t, err)
}

func targetRegisterCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "register -t IQN", Short: "Register a target on this host",
		Long: "Register a target that is registered nowhere on this host, which can start it then. Its addresses have to be moved to this host, too.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1    # there\n" +
			"  pstorage-iscsi -c pcs1 register -t iqn.2014-04.com.pstorage:test1      # here",
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.register),
	}
	targetFlag(env, cmd, &o.target)
	return cmd
}

func (o *stateOptions) register(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().RegisterTarget(ctx, o.target)
	return env.ShowJSON(t, err)
}

func targetUnregisterCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "unregister -t IQN", Short: "Take a stopped target off its host",
		Long:    "Take a stopped target off this host, so that another can register it. With --force also off another host, which may be down.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.unregister),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().BoolVar(&o.force, "force", false, "although it is registered on another host")
	return cmd
}

func (o *stateOptions) unregister(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().UnregisterTarget(ctx, o.target, o.force)
	return env.ShowJSON(t, err)
}
