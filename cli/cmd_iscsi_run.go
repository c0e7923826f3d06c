package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/meta/targetpb"
)

const (
	// targetWait is how long start and stop wait for the target by default.
	targetWait = 30 * time.Second
	// targetPoll is how often they poll its state.
	targetPoll = 200 * time.Millisecond
	// logoutTime is how long it may take until the metadata servers know of a logout.
	logoutTime = time.Second
	// failureTime is how long a target that is reported as failed may still take to come up.
	failureTime = 5 * time.Second
)

func (a *app) targetStartCommand() *cobra.Command {
	var target targetFlag
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start -t IQN", Short: "Start a target on this host",
		Long:    "Start a target that is registered on this host, and wait until initiators can log in. It is started again with every start of the host's target daemon, until it is stopped.",
		Example: "  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.onTarget(cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity) error {
				call, cancel := context.WithTimeout(ctx, a.timeout)
				defer cancel()
				t, err := targets.StartTarget(call, &targetpb.StartTargetRequest{Name: name, Host: host.name, HostId: host.id, Boot: host.boot})
				if err != nil {
					return err
				}
				if err := a.awaitTarget(ctx, targets, t, targetpb.Target_RUNNING, wait); err != nil {
					return err
				}
				a.warnOfOpenTarget(t)
				return nil
			})
		},
	}
	a.targetFlag(cmd, &target)
	waitFlag(cmd, &wait)
	return cmd
}

// warnOfOpenTarget says so if other hosts can use a target without having to prove who they are.
func (a *app) warnOfOpenTarget(t *targetpb.Target) {
	if t.GetAccount() != "" || len(t.GetInitiators()) > 0 {
		return
	}
	for _, p := range t.GetPortals() {
		if address, err := withPort(p.GetAddress(), iscsiPort); err == nil && daemon.CheckAddress(address, false) != nil {
			fmt.Fprintf(a.err, "warning: everybody who reaches %s can use its disks; set -u ACCOUNT or set -i IQN limits that\n", p.GetAddress())
			return
		}
	}
}

func waitFlag(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, "wait", targetWait, "how long to wait until it is done; 0: not at all")
}

func (a *app) targetStopCommand() *cobra.Command {
	var target targetFlag
	var wait time.Duration
	var force bool
	cmd := &cobra.Command{
		Use: "stop -t IQN [-f]", Short: "Stop a target",
		Long:    "Stop a target, and wait until it is. This is refused while initiators are connected. With -f they are told that their sessions end; that may result in I/O errors there.",
		Example: "  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1 -f",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.onTarget(cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity) error {
				reply, err := a.stopTarget(ctx, targets, &targetpb.StopTargetRequest{Name: name, Host: host.name, HostId: host.id, Boot: host.boot, Force: force})
				switch {
				case err != nil:
					return err
				case reply.GetConnected():
					return a.connected(views.NewTarget(reply.GetTarget(), host.as(reply.GetTarget())))
				}
				return a.awaitTarget(ctx, targets, reply.GetTarget(), targetpb.Target_STOPPED, wait)
			})
		},
	}
	a.targetFlag(cmd, &target)
	waitFlag(cmd, &wait)
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although initiators are connected")
	return cmd
}

// stopTarget stops a target. If initiators are reported as connected it tries again for a moment,
// since one that has just logged out may still be listed.
func (a *app) stopTarget(ctx context.Context, targets targetpb.TargetsClient, request *targetpb.StopTargetRequest) (*targetpb.StopTargetReply, error) {
	for began := time.Now(); ; {
		call, cancel := context.WithTimeout(ctx, a.timeout)
		reply, err := targets.StopTarget(call, request)
		cancel()
		if err != nil || !reply.GetConnected() || time.Since(began) >= logoutTime {
			return reply, err
		}
		if err := pause(ctx, targetPoll); err != nil {
			return nil, err
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// connected lists the initiators that prevent the stop of a target.
func (a *app) connected(t views.Target) error {
	if a.json {
		if err := print.JSON(a.out, map[string]any{"stopped": false, "connected": t.Sessions}); err != nil {
			return err
		}
	} else if err := print.Connected(a.err, t); err != nil {
		return err
	}
	return coded(exitRefused, errPrinted)
}

// onTarget calls f with the name of a target and the identity of this host. f limits its waits
// itself.
func (a *app) onTarget(cmd *cobra.Command, target *targetFlag, f func(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity) error) error {
	name, err := target.name()
	if err != nil {
		return err
	}
	host, err := a.thisHost()
	if err != nil {
		return err
	}
	client, closer, err := a.connectTargets(a)
	if err != nil {
		return err
	}
	defer closer.Close()
	return a.explainTarget("target "+name, f(cmd.Context(), client, name, host))
}

// awaitTarget waits until a target has the wanted state, and reports it.
func (a *app) awaitTarget(ctx context.Context, targets targetpb.TargetsClient, t *targetpb.Target, want targetpb.Target_Status, wait time.Duration) error {
	t, err := a.reachTarget(ctx, targets, t, want, wait)
	if err != nil {
		return err
	}
	return a.done(t)
}

// reachTarget waits until a target has the wanted state. It does not wait for a target that has
// failed, although that tries again by itself.
func (a *app) reachTarget(ctx context.Context, targets targetpb.TargetsClient, t *targetpb.Target, want targetpb.Target_Status, wait time.Duration) (*targetpb.Target, error) {
	began := time.Now()
	if wait > 0 && t.GetStatus() != want && a.interactive && !a.json {
		fmt.Fprintf(a.err, "waiting for target %s\n", t.GetName())
	}
	for t.GetStatus() != want && time.Since(began) < wait {
		if t.GetStatus() == targetpb.Target_FAILED && time.Since(began) >= min(failureTime, wait) {
			break
		}
		if err := pause(ctx, targetPoll); err != nil {
			return nil, err
		}
		next, err := a.pollTarget(ctx, targets, t.GetName())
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

func (a *app) pollTarget(ctx context.Context, targets targetpb.TargetsClient, name string) (*targetpb.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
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
	return coded(exitUnreachable, fmt.Errorf("target %s is %s after %v: %s", t.GetName(), view.State, after.Round(time.Second), reason))
}

// placeTarget registers a target on the host that on returns for this one. If the target is
// registered on another host it fails, with the advice if there is any.
func (a *app) placeTarget(cmd *cobra.Command, target *targetFlag, advice string, on func(hostIdentity) hostIdentity) error {
	return a.onTarget(cmd, target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity) error {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		t, err := findTarget(ctx, targets, name, false)
		if err != nil {
			return err
		}
		if t.GetHost() != "" && !host.has(t) && advice != "" {
			return coded(exitRefused, fmt.Errorf("target %s is registered on host %s: %s", name, t.GetHost(), advice))
		}
		to := on(host)
		if t, err = targets.RegisterTarget(ctx, &targetpb.RegisterTargetRequest{Name: name, Revision: t.GetRevision(), Host: to.name, HostId: to.id, Boot: to.boot}); err != nil {
			return err
		}
		return a.done(t)
	})
}

func (a *app) targetRegisterCommand() *cobra.Command {
	var target targetFlag
	cmd := &cobra.Command{
		Use: "register -t IQN", Short: "Register a target on this host",
		Long:    "Register a target that is registered nowhere on this host, which can start it then. Its addresses have to be moved to this host, too.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1    # there\n  pstorage-iscsi -c pcs1 register -t iqn.2014-04.com.pstorage:test1      # here",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.placeTarget(cmd, &target, "unregister it there first, or take it from there with move, whether that host lives or not", func(host hostIdentity) hostIdentity { return host })
		},
	}
	a.targetFlag(cmd, &target)
	return cmd
}

func (a *app) targetUnregisterCommand() *cobra.Command {
	var target targetFlag
	var force bool
	cmd := &cobra.Command{
		Use: "unregister -t IQN", Short: "Take a stopped target off its host",
		Long:    "Take a stopped target off this host, so that another can register it. With --force also off another host, which may be down.",
		Example: "  pstorage-iscsi -c pcs1 unregister -t iqn.2014-04.com.pstorage:test1",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			advice := "unregister it there, or with --force here"
			if force {
				advice = ""
			}
			return a.placeTarget(cmd, &target, advice, func(hostIdentity) hostIdentity { return hostIdentity{} })
		},
	}
	a.targetFlag(cmd, &target)
	cmd.Flags().BoolVar(&force, "force", false, "although it is registered on another host")
	return cmd
}
