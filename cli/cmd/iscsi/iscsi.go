// Package iscsi has the commands for targets, their LUNs and their accounts: pstorage iscsi, and
// pstorage nvme.
package iscsi

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

// Command returns the command iscsi.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "iscsi", Short: "Manage iSCSI targets and LUNs",
		Long: `Export volumes to hypervisors and operating systems as LUNs of iSCSI targets. This command is also
installed as "pstorage-iscsi".

Each target is registered on one host, whose target daemon (targetd) serves it. Without high
availability, the target's IP addresses must be configured on that host. A target keeps its LUNs,
accounts and reservations when it moves to another host.

In these commands, "this host" is the host on which you run the command, as identified by "pstorage
host-id". The -t flag accepts a full IQN or the name after "iqn.2014-04.com.pstorage:".`,
		Example: `  pstorage-iscsi -c pcs1 create -n test1 -a 192.168.10.100
  pstorage-iscsi -c pcs1 lun-add -t iqn.2014-04.com.pstorage:test1 -l 1 -s 100G
  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1
  pstorage-iscsi -c pcs1 list`,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) { env.WarnLast = true; preferISCSI(env, cmd) },
		Args:             env.UnknownCommand,
		RunE:             func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands(env)...)
	return cmd
}

func subcommands(env *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		targetCreateCommand(env), targetSetCommand(env), targetDeleteCommand(env), targetListCommand(env), targetSessionsCommand(env),
		lunAddCommand(env), lunDelCommand(env), lunGrowCommand(env), lunSetCommand(env), lunUnblockCommand(env),
		groupCreateCommand(env), groupSetCommand(env), groupListCommand(env), groupDeleteCommand(env),
		lunSnapshotCreateCommand(env), lunSnapshotListCommand(env), lunSnapshotInfoCommand(env), lunSnapshotRollbackCommand(env),
		lunSnapshotDeleteCommand(env),
		lunSnapshotScheduleCommand(env),
		targetStartCommand(env), targetStopCommand(env), targetMoveCommand(env), targetRegisterCommand(env), targetUnregisterCommand(env),
		accountCreateCommand(env), accountSetCommand(env), accountListCommand(env), accountDeleteCommand(env),
	}
}

// targetFlag adds the flag -t of commands about one target.
func targetFlag(env *cmdutil.Env, cmd *cobra.Command, name *string) {
	cmd.Flags().StringVarP(name, "target", "t", "", "`IQN` or short name of the target")
	list := func(c *admin.Client, ctx context.Context) ([]views.Target, error) { return listTargets(ctx, c, cmd) }
	_ = cmd.RegisterFlagCompletionFunc("target", cmdutil.CompleteFrom(env, list, func(t views.Target) string { return t.IQN }))
}
