package mirror

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

func yesFlag(cmd *cobra.Command, yes *bool) {
	cmd.Flags().BoolVarP(yes, "yes", "y", false, "skip confirmation")
}

// confirmed plans an operation on a mirror, and asks the user unless yes is set.
func confirmed(ctx context.Context, env *cmdutil.Env, name string, yes bool, question func(*admin.MirrorPlan) string) (*admin.MirrorPlan, error) {
	plan, err := env.Admin().PlanMirror(ctx, name)
	if err == nil && !yes {
		err = env.Confirm(question(plan), "--yes")
	}
	return plan, err
}

// isSecondary tells a command that was run at the wrong site from one that had an effect.
const isSecondary = "mirror %s is secondary at this site, and receives its data from %s"

func demoteCommand(env *cmdutil.Env) *cobra.Command {
	var wait admin.MirrorWait
	cmd := &cobra.Command{
		Use: "demote NAME", Short: "Close the volumes of a primary and send its last writes",
		Long: `Start a planned failover, or give way to a site that was promoted by force. The volumes must not be
in use, and cannot be opened afterwards. Then run "mirror promote" at the other site, or at this one
to undo the demotion.

A host that is attached read-only does not prevent the demotion. If it has a volume open, it is
detached from that volume.`,
		Example: "  pstorage -c east mirror demote shop",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			m, err := env.Admin().DemoteMirror(ctx, args[0], wait)
			if m.Role == views.MirrorSecondary {
				return env.Result(m, err, isSecondary, m.Name, m.Peer)
			}
			return env.Result(m, err, "demoted mirror %s", m.Name)
		}),
	}
	waitFlag(env, cmd, &wait)
	return cmd
}

func promoteCommand(env *cmdutil.Env) *cobra.Command {
	var force, yes bool
	cmd := &cobra.Command{
		Use: "promote NAME", Short: "Make this site the primary of a mirror",
		Long: `Open the volumes of a mirror at this site, and replicate them to the peer from now on. The peer must
be reachable and demoted. The command waits for its last writes, so nothing is lost.

With --force, the peer is not contacted, and the volumes get the contents of the last complete
snapshot. Clients that were writing at the peer are refused here until their claims are cleared.
When the old primary returns, run "mirror demote" there.`,
		Example: "  pstorage -c west mirror promote shop\n  pstorage -c west mirror promote shop --force",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			if !force {
				m, err := env.Admin().PromoteMirror(ctx, args[0])
				return env.Result(m, err, "promoted mirror %s", m.Name)
			}
			plan, err := confirmed(ctx, env, args[0], yes, (*admin.MirrorPlan).ForceQuestion)
			if err != nil {
				return err
			}
			m, err := env.Admin().ForcePromoteMirror(ctx, plan)
			return env.Result(m, err, "promoted mirror %s", m.Name)
		}),
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "promote without the peer, and without the writes that it has not sent")
	yesFlag(cmd, &yes)
	return cmdutil.WithClaimsFlag(cmd)
}

func resyncCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "resync NAME", Short: "Resolve a split brain in favor of the other site",
		Long: `Let the peer replace the volumes of this demoted site. Writes that were never replicated are kept in
a snapshot of each volume, named diverged-DATE-TIME-ID. Mirrored directories and files are cloned
into a directory of that name. Volumes that the peer lacks are deleted with their snapshots, unless
one is protected. The peer sends only what has changed since the last snapshot that both sites have.`,
		Example: "  pstorage -c east mirror resync shop",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			plan, err := confirmed(ctx, env, args[0], yes, (*admin.MirrorPlan).ResyncQuestion)
			if err != nil {
				return err
			}
			m, err := env.Admin().ResyncMirror(ctx, plan)
			if plan.Mirror.Role == views.MirrorSecondary {
				return env.Result(m, err, isSecondary, m.Name, m.Peer)
			}
			return env.Result(m, err, "mirror %s will be resynchronized from %s", m.Name, m.Peer)
		}),
	}
	yesFlag(cmd, &yes)
	return cmd
}

func removeCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a mirror at this site",
		Long: `Stop replicating, and delete the mirror's snapshots. Run the command at the primary site first, and
then at the secondary. The volumes become ordinary volumes. Those of a secondary keep the contents
of the last complete snapshot, or are deleted if there is none.`,
		Example: "  pstorage -c east mirror remove shop",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			plan, err := confirmed(ctx, env, args[0], yes, (*admin.MirrorPlan).RemoveQuestion)
			if err != nil {
				return err
			}
			return env.Result(map[string]string{"name": args[0]}, env.Admin().RemoveMirror(ctx, plan), "removed mirror %s", args[0])
		}),
	}
	yesFlag(cmd, &yes)
	return cmd
}
