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
		Use: "join [-r] [--roles ROLE,...] [--priority N | --spare]", Short: "Have this host take part",
		Long: `Have this host take part: its iSCSI targets go on at other hosts when it fails, and theirs here. The target daemon (targetd) has to run here. Run it again to change roles
and priority. With -r, the targets that this host has now stay its own: they do not move, until sync is run here.`,
		Example: "  shaman -c pcs1 join\n  shaman -c pcs1 join --spare    # it gets something only when no other host can have it",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.PinTargets, "ignore-res", "r", false, "the iSCSI targets that this host has now do not move")
	cmd.Flags().StringSliceVar(&o.Roles, "roles", nil, "kinds of resources that it takes: `ROLE`s, apart by commas; none: all")
	cmd.Flags().Int32Var(&o.Priority, "priority", 0, "hosts with a higher one are chosen first; below 0: only when there is no other")
	cmd.Flags().BoolVar(&o.spare, "spare", false, "the same as --priority -1")
	cmd.MarkFlagsMutuallyExclusive("priority", "spare")
	return cmd
}

func (o *joinOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.spare {
		o.Priority = -1
	}
	node, err := env.Admin().JoinHA(ctx, o.JoinHAOptions)
	return env.Result(node, err, "host %s takes part in high availability", node.Name)
}

type leaveOptions struct {
	node  admin.HANodeRef
	force bool
}

func leaveCommand(env *cmdutil.Env) *cobra.Command {
	var o leaveOptions
	cmd := &cobra.Command{
		Use: "leave [-n ADDRESS | -N ID] [-f]", Short: "Have this host, or another one, take part no more",
		Long: "Have this host, or another one, take part no more. This is refused while it serves something that moves: " +
			"drain it first. Its targets stay registered on it then.",
		Example: "  shaman -c pcs1 drain && shaman -c pcs1 leave\n  shaman -c pcs1 leave -N host7 -f    # a host that does not come back",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	nodeFlags(cmd, &o.node)
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "although it is silent, and something belongs to it")
	return cmd
}

func (o *leaveOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	name, err := env.Admin().LeaveHA(ctx, o.node, o.force)
	return env.Done(err, "host %s takes no part in high availability any more", name)
}

func syncCommand(env *cmdutil.Env) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "sync [-D]", Short: "Have the iSCSI targets move that join -r has left to this host",
		Long:    "Have the iSCSI targets of this host that no other host may have move like all others. These are the ones that join -r has left alone.",
		Example: "  shaman -c pcs1 sync --dry-run\n  shaman -c pcs1 sync",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runSync(cmd.Context(), env, dryRun) },
	}
	cmd.Flags().BoolVarP(&dryRun, "dry-run", "D", false, "only say which")
	return cmd
}

func runSync(ctx context.Context, env *cmdutil.Env, dryRun bool) error {
	names, err := env.Admin().UnpinTargets(ctx, dryRun)
	return showNames(env, "resources", names, err, "%s may go to other hosts")
}
