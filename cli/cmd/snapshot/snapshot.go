// Package snapshot has the commands snapshot, clone and flatten.
package snapshot

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// Command returns the command snapshot with its subcommands.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take, show and delete snapshots of volumes",
		Long: `Take snapshots of volumes, in use or not. A snapshot is what the volume held at one moment, after every write that had been acknowledged then. It
takes no space until the volume is written to again. Writes wait for a moment, however much there is to flush. Snapshots are named VOLUME@NAME, VOLUME@UUID or by
their UUID alone.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade
  pstorage -c pcs1 snapshot list demo
  pstorage -c pcs1 snapshot info demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@before-upgrade`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(createCommand(env), listCommand(env), infoCommand(env), switchCommand(env),
		deleteCommand(env), scheduleCommand(env), usageCommand(env),
		protectCommand(env, "protect", "Keep a snapshot from being deleted", true),
		protectCommand(env, "unprotect", "Let a snapshot be deleted again", false))
	return cmd
}

func createCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.SnapshotOptions
	cmd := &cobra.Command{
		Use: "create VOLUME|FOLDER/...", Short: "Take a snapshot of a volume, or of several at once",
		Long: `Take a snapshot of a volume, or of all volumes in a folder. Snapshots of several volumes are of the same moment: no write of one is in its snapshot that came
after a write of another that is not in the other's.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade --description "before 2.0"
  pstorage -c pcs1 snapshot create db/ --name nightly`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runCreate(cmd.Context(), env, args, o) },
	}
	cmdutil.SnapshotFlags(cmd, &o)
	return cmd
}

func runCreate(ctx context.Context, env *cmdutil.Env, volumes []string, o admin.SnapshotOptions) error {
	taken, err := env.Admin().TakeSnapshots(ctx, volumes, o)
	return cmdutil.Show(env, taken, err, func(w io.Writer, taken []views.Snapshot) (err error) {
		for _, s := range taken {
			text := "created " + s.At()
			if s.Name != "" {
				text += ", " + s.UUID
			}
			_, err = fmt.Fprintln(w, text)
		}
		return err
	})
}

func listCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list [VOLUME]", Short: "List the snapshots of a volume, or all",
		Long: `List snapshots, oldest first. PARENT: what the volume had begun with when it was taken; C: what the volume has now began with the snapshot marked;
P: protected.`,
		Example: `  pstorage -c pcs1 snapshot list
  pstorage -c pcs1 snapshot list demo --json`,
		Args: cmdutil.AtMost(1), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runList(cmd.Context(), env, args) },
	}
}

func runList(ctx context.Context, env *cmdutil.Env, args []string) (err error) {
	var list []views.Snapshot
	if len(args) == 0 {
		list, err = env.Admin().AllSnapshots(ctx)
	} else {
		list, err = env.Admin().ListSnapshots(ctx, args[0])
	}
	return cmdutil.Show(env, list, err, print.SnapshotTable)
}

func infoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME@NAME", Short: "Show a snapshot",
		Long:    "Show a snapshot in detail, named as VOLUME@NAME, VOLUME@UUID, or by its UUID alone.",
		Example: "  pstorage -c pcs1 snapshot info demo@before-upgrade\n  pstorage -c pcs1 snapshot info a1f54314-bc06-40c6-a587-965feb9d85bb",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runInfo(cmd.Context(), env, args[0]) },
	}
}

func runInfo(ctx context.Context, env *cmdutil.Env, name string) error {
	s, err := env.Admin().Snapshot(ctx, name)
	return cmdutil.Show(env, s, err, print.SnapshotText)
}

func usageCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "usage VOLUME", Short: "Show how much snapshots hold, and what was written for each",
		Long: `Show, by 4 KiB block and exactly, how much data each snapshot of a volume shows, how much of that was written since the one before it, and the space that takes on all replicas together. What
the volume has since its newest snapshot is not among it: pstorage stat VOLUME.`,
		Example: "  pstorage -c pcs1 snapshot usage demo",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return runUsage(ctx, env, args[0]) })
		},
	}
}

func runUsage(ctx context.Context, env *cmdutil.Env, volume string) error {
	usage, err := env.Admin().SnapshotUsage(ctx, volume)
	return cmdutil.Show(env, usage, err, print.UsageTable)
}

func protectCommand(env *cmdutil.Env, name, short string, protected bool) *cobra.Command {
	return &cobra.Command{
		Use: name + " VOLUME@NAME", Short: short,
		Long:    short + ". A volume with a protected snapshot is removed by force only.",
		Example: "  pstorage -c pcs1 snapshot " + name + " demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runProtect(cmd.Context(), env, name, args[0], protected)
		},
	}
}

func runProtect(ctx context.Context, env *cmdutil.Env, verb, name string, protected bool) error {
	s, err := env.Admin().ProtectSnapshot(ctx, name, protected)
	return env.Result(s, err, "%sed %s", verb, s.At())
}

func scheduleCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "schedule VOLUME [hourly=N] [daily=N] [weekly=N]", Short: "Take snapshots of a volume by themselves, and keep so many",
		Long: `Have the cluster take snapshots of a volume each hour, day or week, and keep the newest N of each; "none" ends that, and lets those stay that there are. What is not named is not
taken. Periods begin with the hour, the day and Monday, in UTC. A volume that nobody has opened since the last one gets no other.`,
		Example: `  pstorage -c pcs1 snapshot schedule demo hourly=24 daily=7 weekly=4
  pstorage -c pcs1 snapshot schedule demo
  pstorage -c pcs1 snapshot schedule demo none`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runSchedule(cmd.Context(), env, args[0], args[1:])
		},
	}
}

func runSchedule(ctx context.Context, env *cmdutil.Env, volume string, words []string) error {
	schedule, err := cmdutil.ParseSchedule(words)
	if err != nil {
		return err
	}
	v, err := env.Admin().ScheduleSnapshots(ctx, volume, schedule)
	return env.Result(v, err, "snapshots of %s: %s", v.Name, v.Schedule)
}

func switchCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "switch VOLUME@NAME", Short: "Have a volume go on from a snapshot",
		Long:    "Have a volume hold again what it held when a snapshot was taken. " + cmdutil.RollbackHelp + " It asks first.",
		Example: "  pstorage -c pcs1 snapshot create demo --name after\n  pstorage -c pcs1 snapshot switch demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runSwitch(cmd.Context(), env, args[0], yes) },
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

func runSwitch(ctx context.Context, env *cmdutil.Env, snapshot string, yes bool) error {
	plan, err := env.Admin().PlanRollback(ctx, snapshot)
	if err == nil {
		err = env.ConfirmRollback(plan, yes)
	}
	if err != nil {
		return err
	}
	v, err := env.Admin().Rollback(ctx, plan)
	return env.Result(v, err, "%s is as it was at %s", v.Name, plan.Snapshot.At())
}

func deleteCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete VOLUME@NAME...", Short: "Delete snapshots",
		Long: `Delete snapshots. What later snapshots, or the volume itself, still need is merged into them, in the background, and the rest of the space given back. Volumes may be
in use. It asks first, and refuses what is protected.`,
		Example: `  pstorage -c pcs1 snapshot delete demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@monday demo@tuesday --yes    # from a script`,
		Args: cmdutil.AtLeast("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runDelete(cmd.Context(), env, args, yes) },
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

func runDelete(ctx context.Context, env *cmdutil.Env, names []string, yes bool) error {
	plan, err := env.Admin().PlanDeleteSnapshots(ctx, names...)
	if err == nil && !yes {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err != nil {
		return err
	}
	return env.Done(env.Admin().DeleteSnapshots(ctx, plan), "deleted %s", plan.Names())
}
