package iscsi

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// lunSetOptions are the flags of the commands that change the access to a LUN.
type lunSetOptions struct {
	lunOptions
	admin.SetLUNOptions
	offline, online bool
}

func accessFlag(env *cmdutil.Env, cmd *cobra.Command, groups *[]string) {
	cmd.Flags().StringArrayVarP(groups, "group", "g", nil, "host group that sees the LUN, as `NAME[:ro]` (repeatable), or all or none")
	_ = cmd.RegisterFlagCompletionFunc("group", completeGroups(env))
}

func waitFlag(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, "wait", admin.DefaultTargetWait, "maximum time to wait for a host to apply the change")
}

func lunSetCommand(env *cmdutil.Env) *cobra.Command {
	var o lunSetOptions
	cmd := &cobra.Command{
		Use: "lun-set -t IQN -l NUMBER [--group NAME[:ro]]... [--offline | --online]", Short: "Change which initiators see a LUN",
		Long: `Change the access to a LUN while its target runs. --group replaces the LUN's host groups. --offline
hides the LUN from all initiators, so that it can be rolled back, and --online presents it to the
same groups again.

Initiators that lose the LUN get I/O errors at once. The command returns when they can no longer
write. If the target's host does not confirm this within --wait, the change is saved but the command
fails. Repeat it to wait again.`,
		Example: "  pstorage-iscsi -c pcs1 lun-set -t san1 -l 9 --group esx --group backup:ro\n  pstorage-iscsi -c pcs1 lun-set -t san1 -l 9 --offline",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	o.flags(env, cmd, "")
	accessFlag(env, cmd, &o.Groups)
	cmd.Flags().BoolVar(&o.offline, "offline", false, "hide the LUN from all initiators")
	cmd.Flags().BoolVar(&o.online, "online", false, "present the LUN again")
	waitFlag(cmd, &o.Wait)
	return cmd
}

func lunUnblockCommand(env *cmdutil.Env) *cobra.Command {
	var o lunSetOptions
	cmd := &cobra.Command{
		Use: "lun-unblock -t IQN -l NUMBER -i IQN...", Short: "Let an initiator find a new disk under a reused LUN number",
		Long: `Confirm that an initiator has removed the device of the disk that had this LUN number before, or of
the LUN before its rollback. The initiator then finds the LUN with its next rescan, without logging
out.

Remove the device and all of its paths first. Otherwise, the initiator can write cached data of the
old disk to the new one.`,
		Example: "  pstorage-iscsi -c pcs1 lun-unblock -t san1 -l 9 -i iqn.1993-08.org.debian:01:host1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.unblock),
	}
	o.flags(env, cmd, "")
	cmd.Flags().StringArrayVarP(&o.Unblock, "initiator", "i", nil, "`IQN` of an initiator that has removed the old device (repeatable)")
	waitFlag(cmd, &o.Wait)
	return cmd
}

func (o *lunSetOptions) unblock(ctx context.Context, env *cmdutil.Env, args []string) error {
	if len(o.Unblock) == 0 {
		return cmdutil.Usagef("an initiator is required (-i IQN)")
	}
	return o.run(ctx, env, args)
}

func (o *lunSetOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	switch err := o.check(); {
	case err != nil:
		return err
	case o.offline && o.online:
		return cmdutil.Usagef("specify either --offline or --online")
	case o.offline || o.online:
		o.Offline = &o.offline
	}
	return env.ShowJSON(env.Admin().SetLUN(ctx, o.target, uint32(o.number), o.SetLUNOptions))
}
