package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/meta/targetpb"
)

func (a *app) targetMoveCommand() *cobra.Command {
	var target targetFlag
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "move -t IQN", Short: "Move a target to this host, while it is in use",
		Long: `Move a target to this host from the one where it is registered, while it is in use: it is stopped there, registered here, and started. Its initiators are told
that their sessions end, log in again, and find the same disks and reservations. Its addresses have to be moved to this host, too; the target comes up as soon as
they are there.`,
		Example: "  pstorage-iscsi -c pcs1 move -t iqn.2014-04.com.pstorage:test1",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.onTarget(cmd, &target, func(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity) error {
				return a.moveTarget(ctx, targets, name, host, wait)
			})
		},
	}
	a.targetFlag(cmd, &target)
	cmd.Flags().DurationVar(&wait, "wait", targetWait, "how long to wait at most until it has stopped there, and then until it runs here")
	return cmd
}

// moveTarget moves a target to this host. If it was interrupted, it can be called again.
func (a *app) moveTarget(ctx context.Context, targets targetpb.TargetsClient, name string, host hostIdentity, wait time.Duration) error {
	t, err := a.pollTarget(ctx, targets, name)
	if err != nil {
		return err
	}
	if t.GetHost() != "" && !host.has(t) {
		reply, err := a.stopTarget(ctx, targets, &targetpb.StopTargetRequest{Name: name, Host: host.name, HostId: host.id, Boot: host.boot, Force: true})
		if err != nil {
			return err
		}
		if t, err = a.reachTarget(ctx, targets, reply.GetTarget(), targetpb.Target_STOPPED, wait); err != nil {
			return err
		}
	}
	call, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if _, err = targets.RegisterTarget(call, &targetpb.RegisterTargetRequest{Name: name, Revision: t.GetRevision(), Host: host.name, HostId: host.id, Boot: host.boot}); err != nil {
		return err
	}
	if t, err = targets.StartTarget(call, &targetpb.StartTargetRequest{Name: name, Host: host.name, HostId: host.id, Boot: host.boot}); err != nil {
		return err
	}
	return a.awaitTarget(ctx, targets, t, targetpb.Target_RUNNING, wait)
}
