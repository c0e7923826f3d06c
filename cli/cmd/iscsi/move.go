package iscsi

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/meta/targetpb"
)

func targetMoveCommand(env *cmdutil.Env) *cobra.Command {
	var target targetFlag
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "move -t IQN", Short: "Move a target to this host, while it is in use",
		Long: `Move a target to this host from the one where it is registered, while it is in use: it is stopped there, registered here, and started. Its initiators are told
that their sessions end, log in again, and find the same disks and reservations. Its addresses have to be moved to this host, too; the target comes up as soon as
they are there.`,
		Example: "  pstorage-iscsi -c pcs1 move -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return onTarget(env, cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host admin.Host) error {
				return moveTarget(ctx, env, targets, name, host, wait)
			})
		},
	}
	addTargetFlag(env, cmd, &target)
	cmd.Flags().DurationVar(&wait, "wait", cmdutil.TargetWait, "how long to wait at most until it has stopped there, and then until it runs here")
	return cmd
}

// moveTarget moves a target to this host. If it was interrupted, it can be called again.
func moveTarget(ctx context.Context, env *cmdutil.Env, targets targetpb.TargetsClient, name string, host admin.Host, wait time.Duration) error {
	t, err := pollTarget(ctx, env, targets, name)
	if err != nil {
		return err
	}
	if t.GetHost() != "" && !host.Has(t) {
		reply, err := stopTarget(ctx, env, targets, &targetpb.StopTargetRequest{Name: name, Host: host.Name, HostId: host.ID, Boot: host.Boot, Force: true})
		if err != nil {
			return err
		}
		if t, err = reachTarget(ctx, env, targets, reply.GetTarget(), targetpb.Target_STOPPED, wait); err != nil {
			return err
		}
	}
	call, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	if _, err = targets.RegisterTarget(call, &targetpb.RegisterTargetRequest{Name: name, Revision: t.GetRevision(), Host: host.Name, HostId: host.ID, Boot: host.Boot}); err != nil {
		return err
	}
	if t, err = targets.StartTarget(call, &targetpb.StartTargetRequest{Name: name, Host: host.Name, HostId: host.ID, Boot: host.Boot}); err != nil {
		return err
	}
	return awaitTarget(ctx, env, targets, t, targetpb.Target_RUNNING, wait)
}
