package iscsi

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// targetOptions are the flags of create and set.
type targetOptions struct {
	admin.CreateTargetOptions
	name   string
	states []string
}

func (o *targetOptions) flags(env *cmdutil.Env, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVarP(&o.Portals, "address", "a", nil,
		"`IP[:PORT][,GROUP]` that the target is served on, or the name of a front network instead of IP; may be repeated, for several paths")
	f.StringVarP(&o.Account, "user", "u", "", "CHAP `ACCOUNT` that initiators have to prove")
	f.StringVarP(&o.Mutual, "mutual", "m", "", "CHAP `ACCOUNT` that the target proves itself with, to initiators that ask for it")
	f.StringArrayVarP(&o.Initiators, "initiator", "i", nil, "`IQN` of an initiator that may log in; may be repeated (default: all may)")
	f.StringVar(&o.Comment, "comment", "", "`TEXT` that list shows")
	for _, name := range []string{"user", "mutual"} {
		_ = cmd.RegisterFlagCompletionFunc(name, completeAccounts(env))
	}
}

func targetCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use: "create -n NAME [-a IP]... [-u ACCOUNT]", Short: "Create an iSCSI target on this host",
		Long: "Create an iSCSI target, and register it on this host. It is stopped, and has no LUNs yet. " +
			"Its addresses have to be on this host when it is started.\n\n" +
			"In a cluster with front networks (net.front), a target without -a gets this host's own address in each of them.",
		Example: "  pstorage-iscsi -c pcs1 create -n test1 -a 192.168.10.100\n  pstorage-iscsi -c pcs1 create -n ps1 -a 192.168.10.101 -a 192.168.20.101 -u user1",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.create),
	}
	cmd.Flags().StringVarP(&o.name, "name", "n", "", "`NAME` of the target, unique in the cluster")
	o.flags(env, cmd)
	return cmd
}

func (o *targetOptions) create(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().CreateTarget(ctx, o.name, o.CreateTargetOptions)
	return env.ShowJSON(t, env.Done(err, "IQN: %s", t.IQN))
}

func targetSetCommand(env *cmdutil.Env) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use:   "set -t IQN [-a IP]... [-u ACCOUNT] [-m ACCOUNT] [-i IQN]... [--state GROUP=STATE]...",
		Short: "Change a target's addresses, accounts, initiators or paths",
		Long: `Change a stopped target: its addresses, its CHAP accounts (an empty name: none), the initiators that may log in (an empty name: all may). What is not
given stays as it is. The comment and the states of portal groups can be changed at any time; initiators are told of states.`,
		Example: "  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -a 192.168.10.110\n" +
			"  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -u ''\n" +
			"  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 --state 2=standby",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.set(cmd.Context(), env, cmd) },
	}
	targetFlag(env, cmd, &o.name)
	o.flags(env, cmd)
	cmd.Flags().StringArrayVar(&o.states, "state", nil,
		"`GROUP=STATE` of the portals of a group: "+strings.Join(views.GroupStates, ", ")+"; may be repeated")
	return cmd
}

func (o *targetOptions) set(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command) error {
	t, err := env.Admin().SetTarget(ctx, o.name, admin.SetTargetOptions{
		Portals: o.Portals, States: o.states, Initiators: cmdutil.IfGiven(cmd, "initiator", o.Initiators),
		Account: cmdutil.IfGiven(cmd, "user", o.Account), Mutual: cmdutil.IfGiven(cmd, "mutual", o.Mutual),
		Comment: cmdutil.IfGiven(cmd, "comment", o.Comment),
	})
	return env.ShowJSON(t, err)
}

type deleteOptions struct {
	target     string
	yes, force bool
}

func targetDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var o deleteOptions
	cmd := &cobra.Command{
		Use: "delete -t IQN [--force]", Short: "Delete a stopped target with all its LUNs",
		Long:    "Delete a stopped target, its LUNs and all their data. It asks first. One that is registered on another host is deleted by --force only.",
		Example: "  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1 --force",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&o.force, "force", false, "do not ask, and delete even a target that is registered on another host")
	return cmd
}

func (o *deleteOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.yes || o.force {
		return env.Admin().DeleteTarget(ctx, &admin.DeleteTargetPlan{Name: o.target, Force: o.force})
	}
	plan, err := env.Admin().PlanDeleteTarget(ctx, o.target)
	if err == nil && plan.Question() != "" {
		err = env.Confirm(plan.Question(), "--yes (or --force)")
	}
	if err != nil {
		return err
	}
	return env.Admin().DeleteTarget(ctx, plan)
}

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
