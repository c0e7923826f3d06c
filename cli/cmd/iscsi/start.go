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
