package iscsi

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// groupOptions are the flags of the commands about host groups.
type groupOptions struct {
	admin.HostGroupOptions
	name, account string
	initiators    []string
}

func completeGroups(env *cmdutil.Env) cobra.CompletionFunc {
	list := func(c *admin.Client, ctx context.Context) ([]views.HostGroup, error) { return c.HostGroups(ctx, "") }
	return cmdutil.CompleteFrom(env, list, func(g views.HostGroup) string { return g.Name })
}

func (o *groupOptions) nameFlag(env *cmdutil.Env, cmd *cobra.Command) {
	cmd.Flags().StringVarP(&o.name, "group", "g", "", "`NAME` of the host group")
	_ = cmd.RegisterFlagCompletionFunc("group", completeGroups(env))
}

func (o *groupOptions) flags(env *cmdutil.Env, cmd *cobra.Command) {
	o.nameFlag(env, cmd)
	cmd.Flags().StringArrayVarP(&o.initiators, "initiator", "i", nil, "`IQN` of a member (repeatable)")
	cmd.Flags().StringVarP(&o.account, "user", "u", "", "CHAP `ACCOUNT` that the members must authenticate with")
	_ = cmd.RegisterFlagCompletionFunc("user", completeAccounts(env))
}

func (o *groupOptions) given(cmd *cobra.Command) admin.HostGroupOptions {
	o.Initiators, o.Account = cmdutil.IfGiven(cmd, "initiator", o.initiators), cmdutil.IfGiven(cmd, "user", o.account)
	return o.HostGroupOptions
}

func groupCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o groupOptions
	cmd := &cobra.Command{
		Use: "group-create -g NAME [-i IQN]... [-u ACCOUNT]", Short: "Create a host group",
		Long: `Create a named group of initiators. Limit LUNs of any target to it with "lun-add --group" or
"lun-set --group".

An initiator can claim any name, so use -u to require CHAP. Members then see the group's LUNs only
in sessions that authenticate with that account, which they can use in place of the target's.`,
		Example: "  pstorage-iscsi -c pcs1 group-create -g backup -i iqn.1993-08.org.debian:01:backup1 -u user1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.ShowJSON(env.Admin().CreateHostGroup(cmd.Context(), o.name, o.given(cmd)))
		},
	}
	o.flags(env, cmd)
	return cmd
}

func groupSetCommand(env *cmdutil.Env) *cobra.Command {
	var o groupOptions
	cmd := &cobra.Command{
		Use: "group-set -g NAME [-i IQN]... [-u ACCOUNT]", Short: "Change the members or the account of a host group",
		Long: `Change a host group while its targets run. -i replaces the members, and an empty value for -u removes
the account.

Removed members lose the group's LUNs at once, and so do sessions that have not authenticated with a
new account. The command returns when they can no longer write. If a target's host does not confirm
this within --wait, the change is saved but the command fails. Repeat it to wait again.`,
		Example: "  pstorage-iscsi -c pcs1 group-set -g esx --add-initiator iqn.1998-01.com.vmware:esx4",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.ShowJSON(env.Admin().SetHostGroup(cmd.Context(), o.name, o.given(cmd)))
		},
	}
	o.flags(env, cmd)
	cmd.Flags().StringArrayVar(&o.AddInitiators, "add-initiator", nil, "`IQN` to add to the group (repeatable)")
	cmd.Flags().StringArrayVar(&o.RemoveInitiators, "remove-initiator", nil, "`IQN` to remove from the group (repeatable)")
	waitFlag(cmd, &o.Wait)
	return cmd
}

func groupListCommand(env *cmdutil.Env) *cobra.Command {
	var o groupOptions
	cmd := &cobra.Command{
		Use: "group-list [-g NAME]", Short: "List host groups",
		Long:    "List the host groups with their CHAP accounts, the targets whose LUNs use them, and their members.",
		Example: "  pstorage-iscsi -c pcs1 group-list",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			groups, err := env.Admin().HostGroups(cmd.Context(), o.name)
			return cmdutil.Show(env, groups, err, print.HostGroupTable)
		},
	}
	o.nameFlag(env, cmd)
	return cmd
}

func groupDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var o groupOptions
	cmd := &cobra.Command{
		Use: "group-delete -g NAME", Short: "Delete an unused host group",
		Long:    `Delete a host group. The command fails while a LUN uses the group; change that with "lun-set".`,
		Example: "  pstorage-iscsi -c pcs1 group-delete -g backup",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.Admin().DeleteHostGroup(cmd.Context(), o.name, 0)
		},
	}
	o.nameFlag(env, cmd)
	return cmd
}
