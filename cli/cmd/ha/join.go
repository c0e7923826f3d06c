package ha

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

type joinOptions struct {
	admin.JoinHAOptions
	spare bool
}

func joinCommand(env *cmdutil.Env) *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use: "join [-r] [--roles ROLE,...] [--priority N | --spare]", Short: "Add this host to high availability",
		Long: `Add this host to high availability. If the host fails, its iSCSI targets fail over to other members,
and it can take over theirs. The target daemon (targetd) must be running on this host.

Run the command again to change the host's roles or priority. With -r, the host's existing targets
are pinned to it until you run "shaman sync" on this host.`,
		Example: "  shaman -c pcs1 join\n  shaman -c pcs1 join --spare    # use this host only as a last resort",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.PinTargets, "ignore-res", "r", false, "pin this host's existing iSCSI targets to it")
	cmd.Flags().StringSliceVar(&o.Roles, "roles", nil, "comma-separated `ROLE`s that the host accepts (default: all)")
	cmd.Flags().Int32Var(&o.Priority, "priority", 0, "prefer hosts with a higher priority; a negative value marks a spare")
	cmd.Flags().BoolVar(&o.spare, "spare", false, "same as --priority -1")
	cmd.MarkFlagsMutuallyExclusive("priority", "spare")
	return cmd
}

func (o *joinOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.spare {
		o.Priority = -1
	}
	node, err := env.Admin().JoinHA(ctx, o.JoinHAOptions)
	return env.Result(node, err, "host %s joined high availability", node.Name)
}

type leaveOptions struct {
	node  admin.HANodeRef
	force bool
}

func leaveCommand(env *cmdutil.Env) *cobra.Command {
	var o leaveOptions
	cmd := &cobra.Command{
		Use: "leave [-n ADDRESS | -N ID] [-f]", Short: "Remove a host from high availability",
		Long: "Remove this host, or the host selected with -n or -N, from high availability. The command fails\n" +
			"while the host runs resources that can fail over, so drain the host first. Pinned targets remain\n" +
			"registered on the host.\n\nUse --force for a host that is permanently lost.",
		Example: "  shaman -c pcs1 drain && shaman -c pcs1 leave\n  shaman -c pcs1 leave -N host7 -f    # host7 is permanently lost",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	nodeFlags(cmd, &o.node)
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "remove an unreachable host even if resources are assigned to it")
	return cmd
}

func (o *leaveOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	name, err := env.Admin().LeaveHA(ctx, o.node, o.force)
	return env.Done(err, "host %s left high availability", name)
}

func syncCommand(env *cmdutil.Env) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "sync [-D]", Short: "Enable failover for targets pinned by join -r",
		Long:    "Enable failover for the iSCSI targets that are pinned to this host, such as those that existed when\nit joined with \"join -r\".",
		Example: "  shaman -c pcs1 sync --dry-run\n  shaman -c pcs1 sync",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runSync(cmd.Context(), env, dryRun) },
	}
	cmd.Flags().BoolVarP(&dryRun, "dry-run", "D", false, "list the targets without changing them")
	return cmd
}

func runSync(ctx context.Context, env *cmdutil.Env, dryRun bool) error {
	names, err := env.Admin().UnpinTargets(ctx, dryRun)
	return showNames(env, "resources", names, err, "%s can fail over to other hosts")
}
