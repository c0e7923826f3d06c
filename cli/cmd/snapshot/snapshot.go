// Package snapshot has the commands snapshot, clone and flatten.
package snapshot

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// Command returns the command snapshot with its subcommands.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Create, list, roll back and delete snapshots",
		Long: `Manage snapshots of volumes. A snapshot is a read-only, point-in-time image of a volume that
includes every write acknowledged before it was created. It uses no space until the volume changes.
A volume can have up to 1,000 snapshots.

Refer to a snapshot as VOLUME@NAME, as VOLUME@UUID or by its UUID alone. Times are in UTC.`,
		Example: `  pstorage -c pcs1 snapshot create demo@before-upgrade
  pstorage -c pcs1 snapshot list demo
  pstorage -c pcs1 snapshot rollback demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@before-upgrade`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(createCommand(env), listCommand(env), infoCommand(env), rollbackCommand(env),
		deleteCommand(env), scheduleCommand(env), usageCommand(env),
		protectCommand(env, "protect", "Protect a snapshot from deletion", true),
		protectCommand(env, "unprotect", "Allow a protected snapshot to be deleted", false))
	return cmd
}

func createCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.SnapshotOptions
	cmd := &cobra.Command{
		Use: "create {VOLUME | DIRECTORY/}[@NAME]...", Short: "Create a snapshot of one or more volumes",
		Long: `Create a snapshot of each volume, which can be in use. A directory name that ends in a slash selects
all volumes below it. Set the snapshot name with @NAME or --name; all volumes must use the same
name.

Snapshots of several volumes form a consistency group: they capture the same instant and preserve
the order of writes across the volumes. Writes pause for a few milliseconds. Idle volumes are opened
briefly.

The command returns when all earlier writes are on stable storage, which can take a while after
heavy writing. After one minute, it exits with code 4, and the snapshot appears when it is ready.
The snapshot fails if, before then, the volume's front end crashes or all replicas of a chunk lose
power.`,
		Example: `  pstorage -c pcs1 snapshot create demo@before-upgrade --description "before 2.0"
  pstorage -c pcs1 snapshot create data@nightly log@nightly
  pstorage -c pcs1 snapshot create db/ --name nightly`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runCreate(cmd.Context(), env, args, o) },
	}
	cmdutil.SnapshotFlags(cmd, &o)
	return cmd
}

// splitNames separates arguments of the form VOLUME@NAME into the volumes and their common snapshot
// name. flag is the value of --name.
func splitNames(ctx context.Context, env *cmdutil.Env, args []string, flag string) (volumes []string, common string, _ error) {
	common = flag
	for i, arg := range args {
		volume, name := arg, flag
		if at := strings.LastIndexByte(arg, '@'); at >= 0 {
			// A file that was created through a mount can have an @ in its own name.
			switch _, err := env.Admin().Volume(ctx, arg); {
			case admin.CodeOf(err) == admin.Unavailable:
				return nil, "", err
			case err == nil:
			case at == len(arg)-1:
				return nil, "", cmdutil.Usagef("invalid argument %q: the snapshot name after @ is empty", arg)
			default:
				volume, name = arg[:at], arg[at+1:]
			}
		}
		if name != common && (i > 0 || flag != "") {
			return nil, "", cmdutil.Usagef("snapshots that are created together must have the same name; use the same @NAME on all volumes, or --name")
		}
		volumes, common = append(volumes, volume), name
	}
	return volumes, common, nil
}

func runCreate(ctx context.Context, env *cmdutil.Env, args []string, o admin.SnapshotOptions) error {
	volumes, name, err := splitNames(ctx, env, args, o.Name)
	if err != nil {
		return err
	}
	o.Name = name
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
	var filter admin.Filter
	cmd := &cobra.Command{
		Use: "list [VOLUME]", Aliases: []string{"ls"}, Short: "List snapshots",
		Long: `List the snapshots of a volume, or of all volumes, oldest first.

PARENT is the snapshot on which the volume was based when this snapshot was created. Column C marks
the snapshot on which the current contents are based, and column P marks protected snapshots.

With --label, only snapshots that have all of the specified labels are listed. To read a long list
in pages, use --limit, and pass the last snapshot of each page to --after, as VOLUME@NAME or by its
UUID. With any of these flags, the volumes are sorted by name.`,
		Example: `  pstorage -c pcs1 snapshot list
  pstorage -c pcs1 snapshot list demo --json`,
		Args: cmdutil.AtMost(1), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runList(cmd.Context(), env, args, filter) },
	}
	cmdutil.FilterFlags(cmd, &filter)
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env, args []string, filter admin.Filter) (err error) {
	var list []views.Snapshot
	if !filter.IsZero() {
		var page admin.Page[views.Snapshot]
		page, err = env.Admin().SnapshotPage(ctx, strings.Join(args, ""), filter)
		list = page.Items
	} else if len(args) == 0 {
		list, err = env.Admin().AllSnapshots(ctx)
	} else {
		list, err = env.Admin().ListSnapshots(ctx, args[0])
	}
	return cmdutil.Show(env, list, err, print.SnapshotTable)
}

func infoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info VOLUME@NAME", Short: "Show the details of a snapshot",
		Long: "Show the details of a snapshot, including the clones that depend on it. Specify the snapshot as\n" +
			"VOLUME@NAME, as VOLUME@UUID or by its UUID alone.",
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
		Use: "usage VOLUME", Short: "Show the space used by each snapshot of a volume",
		Long: `Show the space used by each snapshot of a volume, counted exactly in 4 KiB blocks.

DATA is the amount of data in the snapshot. WRITTEN is the part written since its parent, which is
the previous snapshot or, after a rollback, the snapshot that the volume was rolled back to. SPACE
is WRITTEN multiplied by the number of replicas. WRITTEN and SPACE are not available for the first
snapshot of a clone.

Data written after the most recent snapshot is not included; see "pstorage stat VOLUME".`,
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
	var yes bool
	cmd := &cobra.Command{
		Use: name + " VOLUME@NAME", Short: short,
		Long: short + ".\n\n" +
			"A protected snapshot cannot be deleted and does not expire under a snapshot schedule. Its volume can\n" +
			"be deleted only with \"rm --force\".",
		Example: "  pstorage -c pcs1 snapshot " + name + " demo@before-upgrade",
		Args:    cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runProtect(cmd.Context(), env, name, args[0], protected, yes)
		},
	}
	if !protected {
		cmdutil.ExpiryFlag(cmd, &yes)
	}
	return cmd
}

func runProtect(ctx context.Context, env *cmdutil.Env, verb, name string, protected, yes bool) error {
	if !protected {
		plan, err := env.Admin().PlanUnprotect(ctx, name)
		if err == nil {
			err = env.ConfirmExpiry(plan, yes)
		}
		if err != nil {
			return err
		}
	}
	s, err := env.Admin().ProtectSnapshot(ctx, name, protected)
	return env.Result(s, err, "%sed %s", verb, s.At())
}

func scheduleCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "schedule VOLUME [[hourly=N] [daily=N] [weekly=N] | none]", Short: "Schedule snapshots and set their retention",
		Long: `Schedule hourly, daily or weekly snapshots of a volume, and keep the newest N of each kind. The new
schedule replaces the old one, so omitted periods are disabled. Specify "none" to remove the
schedule and keep the existing snapshots. With only VOLUME, the command shows the current schedule.

Periods start on the hour, at midnight and on Monday, in UTC. A missed snapshot is created later if
its period has not ended. One snapshot can count toward several periods. Scheduled snapshots are
named scheduled-DATE-TIME.

A volume that has not been opened since its last snapshot is skipped. If a volume is not open, its
previous client is fenced first. Protected snapshots and snapshots with clones never expire. If the
new schedule lets snapshots expire, the command lists them and asks for confirmation.`,
		Example: `  pstorage -c pcs1 snapshot schedule demo hourly=24 daily=7 weekly=4
  pstorage -c pcs1 snapshot schedule demo
  pstorage -c pcs1 snapshot schedule demo none`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runSchedule(cmd.Context(), env, args[0], args[1:], yes)
		},
	}
	cmdutil.ExpiryFlag(cmd, &yes)
	return cmd
}

func runSchedule(ctx context.Context, env *cmdutil.Env, volume string, words []string, yes bool) error {
	schedule, err := cmdutil.ParseSchedule(words)
	if err != nil {
		return err
	}
	plan, err := env.Admin().PlanSnapshotSchedule(ctx, schedule, volume)
	if err == nil {
		err = env.ConfirmExpiry(plan, yes)
	}
	if err != nil {
		return err
	}
	v, err := env.Admin().ScheduleSnapshots(ctx, volume, schedule)
	return env.Result(v, err, "snapshot schedule of %s: %s", v.Name, v.Schedule)
}

func rollbackCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "rollback VOLUME@NAME", Aliases: []string{"switch"}, Short: "Roll a volume back to a snapshot",
		Long: "Roll a volume back to a snapshot. The volume keeps its identity and returns to the size that it had\n" +
			"when the snapshot was created. The command warns you if this shrinks the volume.\n\n" + cmdutil.RollbackHelp + "\n\n" +
			"Each rollback to a new snapshot adds a level to the chain that the volume reads from. Levels are\n" +
			"merged in the background, so there is no limit on the number of rollbacks. The command asks for\n" +
			"confirmation.",
		Example: "  pstorage -c pcs1 snapshot create demo@after-upgrade    # optional: keep the current state\n" +
			"  pstorage -c pcs1 snapshot rollback demo@before-upgrade",
		Args: cmdutil.Exactly("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error { return runRollback(cmd.Context(), env, args[0], yes) },
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip confirmation")
	return cmdutil.WithClaimsFlag(cmd)
}

func runRollback(ctx context.Context, env *cmdutil.Env, snapshot string, yes bool) error {
	plan, err := env.Admin().PlanRollback(ctx, snapshot)
	if err == nil {
		err = env.ConfirmRollback(plan, yes)
	}
	if err != nil {
		return err
	}
	v, err := env.Admin().Rollback(ctx, plan)
	return env.Result(v, err, "rolled back %s to %s", v.Name, plan.Snapshot.At())
}

func deleteCommand(env *cmdutil.Env) *cobra.Command {
	var yes, deferred bool
	cmd := &cobra.Command{
		Use: "delete VOLUME@NAME...", Aliases: []string{"rm", "remove"}, Short: "Delete snapshots",
		Long: `Delete snapshots. The volumes can be in use. The command asks for confirmation and does not delete
snapshots that are protected. A snapshot that has clones can be deleted only with --defer. Its data
then stays until the last clone is deleted or flattened, and is listed by "pstorage ls --pending".

The name of a deleted snapshot can be reused immediately. Data that later snapshots or the volume
still need is merged in the background at the recovery rate limits, and the remaining space is
freed. Until then, the volume's snapshot count includes the deleted snapshot. After a rollback, the
space is freed only when no earlier state of the volume reads from the snapshot.`,
		Example: `  pstorage -c pcs1 snapshot delete demo@before-upgrade
  pstorage -c pcs1 snapshot delete demo@monday demo@tuesday --yes`,
		Args: cmdutil.AtLeast("VOLUME@NAME"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runDelete(cmd.Context(), env, args, yes, deferred)
		},
	}
	cmd.Flags().BoolVar(&deferred, "defer", false, "delete snapshots that have clones, and free their data later")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func runDelete(ctx context.Context, env *cmdutil.Env, names []string, yes, deferred bool) error {
	planDeletion := env.Admin().PlanDeleteSnapshots
	if deferred {
		planDeletion = env.Admin().PlanDeferredDeleteSnapshots
	}
	plan, err := planDeletion(ctx, names...)
	if err == nil && !yes {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err != nil {
		return err
	}
	return env.Done(env.Admin().DeleteSnapshots(ctx, plan), "deleted %s", plan.Names())
}
