package iscsi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// stateOptions are the flags of the commands that start, stop and place a target.
type stateOptions struct {
	target  string
	timeout time.Duration
	force   bool
}

func (o *stateOptions) wait(env *cmdutil.Env) admin.TargetWait {
	return admin.TargetWait{Timeout: o.timeout, Progress: func(iqn string) {
		if env.Interactive && !env.JSON {
			fmt.Fprintf(env.Err, "waiting for target %s\n", iqn)
		}
	}}
}

func targetStartCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "start -t IQN", Short: "Start a target on this host",
		Long: "Start a target that is registered on this host, and wait until initiators can log in. " +
			"It is started again with every start of the host's target daemon, until it is stopped.",
		Example: "  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.start),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "how long to wait until it is done; 0: not at all")
	return cmd
}

func (o *stateOptions) start(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().StartTarget(ctx, o.target, o.wait(env))
	return env.ShowJSON(t, err)
}

func targetStopCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "stop -t IQN [-f]", Short: "Stop a target",
		Long: "Stop a target, and wait until it is. This is refused while initiators are connected. " +
			"With -f they are told that their sessions end; that may result in I/O errors there.",
		Example: "  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1 -f",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.stop),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "how long to wait until it is done; 0: not at all")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "although initiators are connected")
	return cmd
}

func (o *stateOptions) stop(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().StopTarget(ctx, o.target, o.force, o.wait(env))
	connected, ok := errors.AsType[*admin.ConnectedError](err)
	if !ok {
		return env.ShowJSON(t, err)
	}
	err = env.Show(map[string]any{"stopped": false, "connected": connected.Target.Sessions},
		func(io.Writer) error { return print.Connected(env.Err, connected.Target) })
	return cmp.Or(err, cmdutil.Coded(cmdutil.ExitRefused, cmdutil.ErrPrinted))
}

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
