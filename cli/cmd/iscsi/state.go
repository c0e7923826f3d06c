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
	"pstorage/internal/nvmeterms"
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
			fmt.Fprintf(env.Err, nvmeterms.For(iqn, "waiting for target %s\n"), iqn)
		}
	}}
}

func targetStartCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "start -t IQN", Short: "Start a target on this host",
		Long: "Start a target that is registered on this host, and wait until initiators can log in. The target\n" +
			"then starts automatically with the host's target daemon until you stop it.",
		Example: "  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.start),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "maximum time to wait; 0 returns immediately")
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
		Long: "Stop a target and wait until it has stopped. If initiators are connected, the command lists them and\n" +
			"exits with code 5.\n\n" +
			"With --force, their sessions are terminated, which can cause I/O errors on the initiators.",
		Example: "  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1 -f",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.stop),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "maximum time to wait; 0 returns immediately")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "stop the target even if initiators are connected")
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
	return cmp.Or(err, cmdutil.Printed(cmdutil.ExitRefused, connected))
}

func targetMoveCommand(env *cmdutil.Env) *cobra.Command {
	var o stateOptions
	cmd := &cobra.Command{
		Use: "move -t IQN", Short: "Move a running target to this host",
		Long: `Move a target to this host while it is in use. The command stops the target on its current host,
registers it here and starts it. Initiators are asked to log in again, and they find the same LUNs
and reservations.

You must also move the target's IP addresses to this host. The target starts as soon as they are
present. Targets that share the addresses move too.

A target with paths through several hosts keeps its addresses, and this host's paths become active.
With high availability, its sessions continue.`,
		Example: "  pstorage-iscsi -c pcs1 move -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.move),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().DurationVar(&o.timeout, "wait", admin.DefaultTargetWait, "maximum time to wait for the stop, and again for the start")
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
		Long: "Register an unregistered target on this host so that it can be started here. You must also move the\n" +
			"target's IP addresses to this host.",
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
		Use: "unregister -t IQN", Short: "Unregister a stopped target from its host",
		Long: "Unregister a stopped target from this host so that another host can register it. With --force, you\n" +
			"can unregister a target that belongs to another host, even if that host is down.\n\n" +
			"Targets that share its addresses must be stopped too. They are unregistered and registered together.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.unregister),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().BoolVar(&o.force, "force", false, "unregister the target even if it is registered on another host")
	return cmd
}

func (o *stateOptions) unregister(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().UnregisterTarget(ctx, o.target, o.force)
	return env.ShowJSON(t, err)
}
