package iscsi

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/nqn"
)

// targetOptions are the flags of create and set.
type targetOptions struct {
	admin.CreateTargetOptions
	name   string
	states []string

	add, remove []string // initiators
	wait        time.Duration
}

func (o *targetOptions) flags(env *cmdutil.Env, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVarP(&o.Portals, "address", "a", nil,
		"`PORTAL` as IP[:PORT][,GROUP][@HOST], or a front network name for IP (repeatable)")
	f.StringVarP(&o.Account, "user", "u", "", "CHAP `ACCOUNT` that initiators must authenticate with")
	f.StringVarP(&o.Mutual, "mutual", "m", "", "CHAP `ACCOUNT` that the target authenticates with (mutual CHAP)")
	f.StringArrayVarP(&o.Initiators, "initiator", "i", nil, "`IQN` of an initiator allowed to log in, or none (repeatable; default: all)")
	f.StringVar(&o.Comment, "comment", "", "comment `TEXT`, shown by list")
	for _, name := range []string{"user", "mutual"} {
		_ = cmd.RegisterFlagCompletionFunc(name, completeAccounts(env))
	}
}

func targetCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use: "create -n NAME [-a IP]... [-u ACCOUNT]", Short: "Create an iSCSI target on this host",
		Long: "Create an iSCSI target and register it on this host. The new target is stopped and has no LUNs.\n\n" +
			"With high availability, choose unused addresses, which then move with the target. An address that\n" +
			"is configured on this host keeps the target here.\n\n" +
			"Without high availability, the addresses must be configured on this host. GROUP is the target\n" +
			"port group of a portal and defaults to 1. In a cluster with front networks (net.front), a target\n" +
			"created without -a uses this host's address in each of them.\n\n" +
			"Several targets can have the same set of addresses. They run on one host and move together. With\n" +
			"high availability, the new target is registered on the host that has the addresses, and it can be\n" +
			"started, stopped and deleted from any host.\n\n" +
			"With @HOST after each address, the target has paths through several hosts, at their own fixed\n" +
			"addresses. The paths of one host are active, and the others are on standby (ALUA). Each portal gets\n" +
			"its own group. High availability activates another host when that one fails.\n\n" +
			"To restrict access, use -u to require CHAP, or -i to list the allowed initiators. On Linux, the\n" +
			"initiator name is in /etc/iscsi/initiatorname.iscsi.",
		Example: "  pstorage-iscsi -c pcs1 create -n test1 -a 192.168.10.100\n  pstorage-iscsi -c pcs1 create -n ps1 -a 192.168.10.101 -a 192.168.20.101 -u user1" +
			"\n  pstorage-iscsi -c pcs1 create -n san1 -a 10.0.1.11@host1 -a 10.0.2.12@host2 -a 10.0.3.13@host3",
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.create),
	}
	cmd.Flags().StringVarP(&o.name, "name", "n", "", "`NAME` of the target, unique in the cluster")
	o.flags(env, cmd)
	return cmd
}

func (o *targetOptions) create(ctx context.Context, env *cmdutil.Env, _ []string) error {
	t, err := env.Admin().CreateTarget(ctx, o.name, o.CreateTargetOptions)
	return env.ShowJSON(t, env.Done(err, "%s: %s", t.KindOfName(), t.IQN))
}

func targetSetCommand(env *cmdutil.Env) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use:   "set -t IQN [-a IP]... [-u ACCOUNT] [-m ACCOUNT] [-i IQN]... [--state GROUP=STATE]...",
		Short: "Change the portals or access rules of a target",
		Long: `Change the settings of a target. Settings that you omit keep their values.

The target must be stopped to change its addresses or CHAP accounts. An empty value for -u or -m
removes the account. A target with paths through several hosts can gain and lose portals while it
runs; list all portals that it should have.

You can change the allowed initiators while the target runs. -i replaces the list; an empty value
allows all initiators, and "none" allows none. --add-initiator and --remove-initiator edit the list,
and removing the last initiator allows none. The sessions of removed initiators end, and the command
returns when they can no longer write. If the target's host does not confirm this within --wait, the
change is saved but the command fails. Repeat it to wait again.

You can change the comment and the states of portal groups at any time. Initiators are notified of a
state change immediately. GROUP must contain at least one of the target's portals.`,
		Example: "  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -a 192.168.10.110\n" +
			"  pstorage-iscsi -c pcs1 set -t iqn.2014-04.com.pstorage:test1 -u ''\n" +
			"  pstorage-iscsi -c pcs1 set -t test1 -a 192.168.10.110,1 -a 192.168.20.110,2\n" +
			"  pstorage-iscsi -c pcs1 set -t test1 --remove-initiator iqn.1993-08.org.debian:01:host2\n" +
			"  pstorage-iscsi -c pcs1 set -t test1 --state 2=standby",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.set(cmd.Context(), env, cmd) },
	}
	targetFlag(env, cmd, &o.name)
	o.flags(env, cmd)
	cmd.Flags().StringArrayVar(&o.add, "add-initiator", nil, "`IQN` to add to the allowed initiators (repeatable)")
	cmd.Flags().StringArrayVar(&o.remove, "remove-initiator", nil, "`IQN` to remove from the allowed initiators (repeatable)")
	cmd.Flags().DurationVar(&o.wait, "wait", admin.DefaultTargetWait, "maximum time to wait for the host to apply a change of initiators")
	cmd.Flags().StringArrayVar(&o.states, "state", nil,
		"`GROUP=STATE` of a portal group: "+strings.Join(views.GroupStates, ", ")+" (repeatable)")
	return cmd
}

func (o *targetOptions) set(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command) error {
	t, err := env.Admin().SetTarget(ctx, o.name, admin.SetTargetOptions{
		Portals: o.Portals, States: o.states, Initiators: cmdutil.IfGiven(cmd, "initiator", o.Initiators),
		Account: cmdutil.IfGiven(cmd, "user", o.Account), Mutual: cmdutil.IfGiven(cmd, "mutual", o.Mutual),
		Comment: cmdutil.IfGiven(cmd, "comment", o.Comment), AddInitiators: o.add, RemoveInitiators: o.remove, Wait: o.wait,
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
		Use: "delete -t IQN [--force]", Aliases: []string{"rm", "remove"}, Short: "Delete a stopped target and its LUNs",
		Long: "Delete a stopped target, its LUNs and all their data. A target that is registered on another host\n" +
			"requires --force. Volumes that were added with lun-add --volume are kept.\n\n" +
			"The command asks for confirmation. Without a terminal, it exits with code 5 unless you pass --yes,\n" +
			"so scripts written for the Parallels pstorage-iscsi must add that flag.",
		Example: "  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1\n  pstorage-iscsi -c pcs1 delete -t iqn.2014-04.com.pstorage:test1 --force",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	targetFlag(env, cmd, &o.target)
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	cmd.Flags().BoolVar(&o.force, "force", false, "skip confirmation and delete the target even if it is registered on another host")
	return cmdutil.WithClaimsFlag(cmd)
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
		Use: "list [-t IQN]", Aliases: []string{"ls"}, Short: "List iSCSI targets or show one in detail",
		Long: `List all iSCSI targets in the cluster, or show one in detail with -t. The command warns about hosts
that cannot serve targets because another host has the same ID or name.

STATUS is running, stopped, starting or stopping for a target on this host. "service failed" means
that the target daemon is unreachable or cannot serve the target; FAILURE gives the reason. "remote"
means that the target is registered on another host, and STATUS THERE shows its status on that host.
"unregistered" means that it is not registered on any host.

A LUN is Online when initiators can use it.`,
		Example: "  pstorage-iscsi -c pcs1 list\n  pstorage-iscsi -c pcs1 list -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runList(cmd.Context(), env, cmd, target) },
	}
	targetFlag(env, cmd, &target)
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, target string) error {
	if target != "" {
		t, err := env.Admin().Target(ctx, target)
		warnOfSessions(env, t.Sessions)
		return cmdutil.Show(env, t, err, print.TargetText)
	}
	all, err := listTargets(ctx, env.Admin(), cmd)
	if isNVMe(cmd) {
		return cmdutil.Show(env, all, err, print.SubsystemTable)
	}
	return cmdutil.Show(env, all, err, print.TargetTable)
}

func targetSessionsCommand(env *cmdutil.Env) *cobra.Command {
	var target string
	cmd := &cobra.Command{
		Use: "sessions -t IQN", Short: "List the initiators logged in to a target",
		Long: `List the sessions of a target. Each line shows the initiator, its address, its login time in UTC,
its CHAP account and the portal that it uses.`,
		Example: "  pstorage-iscsi -c pcs1 sessions -t iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runSessions(cmd.Context(), env, target) },
	}
	targetFlag(env, cmd, &target)
	return cmd
}

func runSessions(ctx context.Context, env *cmdutil.Env, target string) error {
	sessions, err := env.Admin().TargetSessions(ctx, target)
	warnOfSessions(env, sessions)
	if nqn.Is(target) {
		return cmdutil.Show(env, sessions, err, print.ControllerTable)
	}
	return cmdutil.Show(env, sessions, err, print.SessionTable)
}

// warnOfSessions names the initiators that cannot use a LUN.
func warnOfSessions(env *cmdutil.Env, sessions []views.Session) {
	for _, s := range sessions {
		if s = print.OneLine(s); s.Problem != "" && !env.JSON {
			env.Warn([]string{s.Initiator + " at " + s.Portal + ": " + s.Problem})
		}
	}
}
