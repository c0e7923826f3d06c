package iscsi

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

func targetListCommand(env *cmdutil.Env) *cobra.Command {
	var target string
	cmd := &cobra.Command{
		Use: "list [-t IQN]", Short: "List iSCSI targets, or show one",
		Long: `List all iSCSI targets of the cluster, or show one in detail. STATUS: running; stopped; starting and stopping; service failed: it is to run, and
the daemon of its host does not serve it (FAILURE says why), or is not heard from; remote: registered on another host, and how it is there; unregistered: on none.`,
		Example: "  pstorage-iscsi -c pcs1 list\n  pstorage-iscsi -c pcs1 list -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runList(cmd.Context(), env, target) },
	}
	targetFlag(env, cmd, &target)
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env, target string) error {
	if target != "" {
		t, err := env.Admin().Target(ctx, target)
		return cmdutil.Show(env, t, err, print.TargetText)
	}
	all, err := env.Admin().Targets(ctx)
	return cmdutil.Show(env, all, err, print.TargetTable)
}

func targetSessionsCommand(env *cmdutil.Env) *cobra.Command {
	var target string
	cmd := &cobra.Command{
		Use: "sessions -t IQN", Short: "List the initiators that are logged in to a target",
		Example: "  pstorage-iscsi -c pcs1 sessions -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runSessions(cmd.Context(), env, target) },
	}
	targetFlag(env, cmd, &target)
	return cmd
}

func runSessions(ctx context.Context, env *cmdutil.Env, target string) error {
	sessions, err := env.Admin().TargetSessions(ctx, target)
	return cmdutil.Show(env, sessions, err, print.SessionTable)
}
