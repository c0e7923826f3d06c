package iscsi

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/retry"
	"pstorage/meta/targetpb"
)

func targetStartCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start -t IQN", Short: "Start a target on this host",
		Long:    "Start a target that is registered on this host, and wait until initiators can log in. It is started again with every start of the host's target daemon, until it is stopped.",
		Example: "  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return onTarget(env, cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host admin.Host) error {
				call, cancel := context.WithTimeout(ctx, env.Timeout)
				defer cancel()
				t, err := targets.StartTarget(call, &targetpb.StartTargetRequest{Name: name, Host: host.Name, HostId: host.ID, Boot: host.Boot})
				if err != nil {
					return err
				}
				if err := awaitTarget(ctx, env, targets, t, targetpb.Target_RUNNING, wait); err != nil {
					return err
				}
				warnOfOpenTarget(env, t)
				return nil
			})
		},
	}
	addTargetFlag(env, cmd, &target)
	waitFlag(cmd, &wait)
	return cmd
}

// warnOfOpenTarget says so if other hosts can use a target without having to prove who they are.
func warnOfOpenTarget(env *cmdutil.Env, t *targetpb.Target) {
	if t.GetAccount() != "" || len(t.GetInitiators()) > 0 {
		return
	}
	for _, p := range t.GetPortals() {
		if address, err := cmdutil.WithPort(p.GetAddress(), admin.ISCSIPort); err == nil && cmdutil.CheckAddress(address, false) != nil {
			fmt.Fprintf(env.Err, "warning: everybody who reaches %s can use its disks; set -u ACCOUNT or set -i IQN limits that\n", p.GetAddress())
			return
		}
	}
}

func waitFlag(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, "wait", cmdutil.TargetWait, "how long to wait until it is done; 0: not at all")
}

func targetStopCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var wait time.Duration
	var force bool
	cmd := &cobra.Command{
		Use: "stop -t IQN [-f]", Short: "Stop a target",
		Long:    "Stop a target, and wait until it is. This is refused while initiators are connected. With -f they are told that their sessions end; that may result in I/O errors there.",
		Example: "  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1 -f",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return onTarget(env, cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host admin.Host) error {
				reply, err := stopTarget(ctx, env, targets, &targetpb.StopTargetRequest{Name: name, Host: host.Name, HostId: host.ID, Boot: host.Boot, Force: force})
				switch {
				case err != nil:
					return err
				case reply.GetConnected():
					return connected(env, views.NewTarget(reply.GetTarget(), host.As(reply.GetTarget())))
				}
				return awaitTarget(ctx, env, targets, reply.GetTarget(), targetpb.Target_STOPPED, wait)
			})
		},
	}
	addTargetFlag(env, cmd, &target)
	waitFlag(cmd, &wait)
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although initiators are connected")
	return cmd
}

// stopTarget stops a target. If initiators are reported as connected it tries again for a moment,
// since one that has just logged out may still be listed.
func stopTarget(ctx context.Context, env *cmdutil.Env, targets targetpb.TargetsClient, request *targetpb.StopTargetRequest) (*targetpb.StopTargetReply, error) {
	for began := time.Now(); ; {
		call, cancel := context.WithTimeout(ctx, env.Timeout)
		reply, err := targets.StopTarget(call, request)
		cancel()
		if err != nil || !reply.GetConnected() || time.Since(began) >= cmdutil.LogoutTime {
			return reply, err
		}
		if err := retry.Sleep(ctx, cmdutil.TargetPoll); err != nil {
			return nil, err
		}
	}
}

// connected lists the initiators that prevent the stop of a target.
func connected(env *cmdutil.Env, t views.Target) error {
	if env.JSON {
		if err := print.JSON(env.Out, map[string]any{"stopped": false, "connected": t.Sessions}); err != nil {
			return err
		}
	} else if err := print.Connected(env.Err, t); err != nil {
		return err
	}
	return cmdutil.Coded(cmdutil.ExitRefused, cmdutil.ErrPrinted)
}

// onTarget calls f with the name of a target and the identity of this host. f limits its waits
// itself.
func onTarget(env *cmdutil.Env, cmd *cobra.Command, target *targetFlag, f func(ctx context.Context, targets targetpb.TargetsClient, name string, host admin.Host) error) error {
	name, err := target.name()
	if err != nil {
		return err
	}
	host, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	client, closer, err := env.ConnectTargets()
	if err != nil {
		return err
	}
	defer closer.Close()
	return explainTarget(env, "target "+name, f(cmd.Context(), client, name, host))
}

// awaitTarget waits until a target has the wanted state, and reports it.
func awaitTarget(ctx context.Context, env *cmdutil.Env, targets targetpb.TargetsClient, t *targetpb.Target, want targetpb.Target_Status, wait time.Duration) error {
	t, err := reachTarget(ctx, env, targets, t, want, wait)
	if err != nil {
		return err
	}
	return done(env, t)
}

// reachTarget waits until a target has the wanted state. It does not wait for a target that has
// failed, although that tries again by itself.
func reachTarget(ctx context.Context, env *cmdutil.Env, targets targetpb.TargetsClient, t *targetpb.Target, want targetpb.Target_Status, wait time.Duration) (*targetpb.Target, error) {
	began := time.Now()
	if wait > 0 && t.GetStatus() != want && env.Interactive && !env.JSON {
		fmt.Fprintf(env.Err, "waiting for target %s\n", t.GetName())
	}
	for t.GetStatus() != want && time.Since(began) < wait {
		if t.GetStatus() == targetpb.Target_FAILED && time.Since(began) >= min(cmdutil.FailureTime, wait) {
			break
		}
		if err := retry.Sleep(ctx, cmdutil.TargetPoll); err != nil {
			return nil, err
		}
		next, err := pollTarget(ctx, env, targets, t.GetName())
		if err != nil {
			return nil, err
		}
		t = next
	}
	if t.GetStatus() == want || wait == 0 {
		return t, nil
	}
	return nil, statusError(t, want, time.Since(began))
}

func pollTarget(ctx context.Context, env *cmdutil.Env, targets targetpb.TargetsClient, name string) (*targetpb.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	return findTarget(ctx, targets, name, false)
}

// statusError explains why a target does not have the wanted state.
func statusError(t *targetpb.Target, want targetpb.Target_Status, after time.Duration) error {
	view := views.NewTarget(t, t.GetHost())
	reason := t.GetFailure()
	switch {
	case reason != "":
	case want == targetpb.Target_STOPPED:
		reason = "commands of initiators have not ended yet; it goes on"
	default:
		reason = "the target daemon of host " + t.GetHost() + " has not said that it serves it (does targetd run there?)"
	}
	return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("target %s is %s after %v: %s", t.GetName(), view.State, after.Round(time.Second), reason))
}

// placeTarget registers a target on the host that on returns for this one. If the target is
// registered on another host it fails, with the advice if there is any.
func placeTarget(env *cmdutil.Env, cmd *cobra.Command, target *targetFlag, advice string, on func(admin.Host) admin.Host) error {
	return onTarget(env, cmd, target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host admin.Host) error {
		ctx, cancel := context.WithTimeout(ctx, env.Timeout)
		defer cancel()
		t, err := findTarget(ctx, targets, name, false)
		if err != nil {
			return err
		}
		if t.GetHost() != "" && !host.Has(t) && advice != "" {
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("target %s is registered on host %s: %s", name, t.GetHost(), advice))
		}
		to := on(host)
		if t, err = targets.RegisterTarget(ctx, &targetpb.RegisterTargetRequest{Name: name, Revision: t.GetRevision(), Host: to.Name, HostId: to.ID, Boot: to.Boot}); err != nil {
			return err
		}
		return done(env, t)
	})
}

func targetRegisterCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	cmd := &cobra.Command{
		Use: "register -t IQN", Short: "Register a target on this host",
		Long:    "Register a target that is registered nowhere on this host, which can start it then. Its addresses have to be moved to this host, too.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1    # there\n  pstorage-iscsi -c pcs1 register -t iqn.2014-04.com.pstorage:test1      # here",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return placeTarget(env, cmd, &target, "unregister it there first, or take it from there with move, whether that host lives or not", func(host admin.Host) admin.Host { return host })
		},
	}
	addTargetFlag(env, cmd, &target)
	return cmd
}

func targetUnregisterCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var force bool
	cmd := &cobra.Command{
		Use: "unregister -t IQN", Short: "Take a stopped target off its host",
		Long:    "Take a stopped target off this host, so that another can register it. With --force also off another host, which may be down.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			advice := "unregister it there, or with --force here"
			if force {
				advice = ""
			}
			return placeTarget(env, cmd, &target, advice, func(admin.Host) admin.Host { return admin.Host{} })
		},
	}
	addTargetFlag(env, cmd, &target)
	cmd.Flags().BoolVar(&force, "force", false, "although it is registered on another host")
	return cmd
}
