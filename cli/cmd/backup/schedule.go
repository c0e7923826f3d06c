package backup

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
)

func scheduleCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "schedule", Short: "Schedule backups and set their retention",
		Long: `Schedule backups to a registered repository. The cluster runs them on the hosts that have the admin
role and run targetd, and reports late and failed backups in "pstorage stat".`,
		Example: "  pstorage -c pcs1 backup schedule set nightly vms daily=7 weekly=4 monthly=12",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(scheduleSetCommand(env), scheduleListCommand(env), scheduleRunCommand(env), scheduleRemoveCommand(env))
	return cmd
}

func scheduleSetCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.BackupScheduleOptions
	var yes bool
	cmd := &cobra.Command{
		Use: "set NAME [VOLUME | DIRECTORY]... PERIOD=N...", Short: "Create or replace a backup schedule",
		Long: `Back up volumes periodically. PERIOD is hourly, daily, weekly or monthly. The schedule runs once in
the shortest period, and keeps the last backup of each of the newest N periods. The first backups
start at once. The new schedule replaces the old one, so omitted settings are reset.

A directory selects all volumes below it, including future ones, and / selects the whole cluster.
--label restricts the selection, or selects from the whole cluster if no name is given.

Periods start on the hour, at midnight, on Monday and on the first of the month, in UTC. --at delays
them. A missed backup is made up for as soon as possible. Retention applies only to the backups of
this schedule, and never deletes the last backup of a volume. If the new retention lets backups
expire, the command lists them and asks for confirmation.`,
		Example: `  pstorage -c pcs1 backup schedule set nightly vms daily=7 weekly=4 monthly=12 --at 22:00
  pstorage -c pcs1 backup schedule set db db/data db/wal hourly=24 daily=7 --group
  pstorage -c pcs1 backup schedule set prod --label env=prod daily=30 --bwlimit 50M`,
		Args: cmdutil.AtLeast("NAME"), ValidArgsFunction: env.CompleteNames(true, true),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			var err error
			if o.Paths, o.Retention, err = parseRetention(args[1:]); err != nil {
				return err
			}
			plan, err := env.Admin().PlanBackupSchedule(ctx, args[0], o)
			if err == nil {
				err = env.ConfirmExpiry(plan, yes)
			}
			if err != nil {
				return err
			}
			s, err := env.Admin().SetBackupSchedule(ctx, args[0], o)
			return env.Result(s, err, "schedule %s backs up %s to %s: %s", s.Name, english.Count(s.Volumes, "volume"), s.Repository, s.Retention)
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Repository, "repo", "", "`NAME` of a registered repository (default: the only one)")
	flags.StringArrayVar(&o.Labels, "label", nil, "select only volumes with this label, as `KEY[=VALUE]` (can be repeated)")
	flags.StringVar(&o.At, "at", "", "start at `HH:MM` in UTC; an hourly schedule uses only the minutes (default 00:00)")
	flags.BoolVar(&o.Group, "group", false, "back up all volumes at the same instant, as a consistency group")
	flags.BoolVar(&o.NoVerify, "no-verify", false, "do not verify the repository after backups, or read its data once a month")
	cmdutil.BandwidthFlag(cmd, &o.Bandwidth, "transfer at most `SIZE` bytes per second, such as 50M, one volume at a time")
	cmdutil.ExpiryFlag(cmd, &yes)
	return cmd
}

// parseRetention separates the words PERIOD=N from paths. A path that contains "=" needs a slash.
func parseRetention(words []string) (paths []string, r views.BackupRetention, _ error) {
	periods := map[string]*uint32{"hourly": &r.Hourly, "daily": &r.Daily, "weekly": &r.Weekly, "monthly": &r.Monthly}
	for _, word := range words {
		period, text, isRule := strings.Cut(word, "=")
		if !isRule || strings.Contains(period, "/") {
			paths = append(paths, word)
			continue
		}
		n, err := strconv.ParseUint(text, 10, 16)
		if periods[period] == nil || err != nil {
			return nil, r, cmdutil.Usagef("invalid retention %q: expected hourly=N, daily=N, weekly=N or monthly=N", word)
		}
		*periods[period] = uint32(n)
	}
	if r == (views.BackupRetention{}) {
		return nil, r, cmdutil.Usagef("specify how many backups to keep, such as daily=7")
	}
	return paths, r, nil
}

func scheduleListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the backup schedules and their state",
		Long: `List the backup schedules, followed by their errors. OLDEST is the oldest among the last backups of
a schedule's volumes, so every volume can be restored to that time or a later one.`,
		Example: "  pstorage -c pcs1 backup schedule list",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			all, err := env.Admin().BackupSchedules(ctx)
			return cmdutil.Show(env, all, err, print.BackupScheduleTable)
		}),
	}
}

func scheduleRunCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.RunScheduleOptions
	cmd := &cobra.Command{
		Use: "run NAME", Short: "Run a backup schedule now",
		Long: `Have the cluster back up all volumes of a schedule now, and wait for the result. The backups
continue if the command is interrupted. They replace no other backup, and expire with the schedule's
shortest period: after 7 days with daily=7.`,
		Example: "  pstorage -c pcs1 backup schedule run nightly",
		Args:    cmdutil.Exactly("NAME"),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			progress := env.NewProgress()
			o.Progress = func(done, volumes uint64) { progress.Count("volumes backed up", int64(done), int64(volumes)) }
			s, err := env.Admin().RunBackupSchedule(ctx, args[0], o)
			if o.NoWait {
				return env.Result(s, err, "started the backup of %s", english.Count(s.Volumes, "volume"))
			}
			return env.Result(s, err, "backed up %s", english.Count(s.Volumes, "volume"))
		}),
	}
	cmd.Flags().BoolVar(&o.NoWait, "no-wait", false, "do not wait for the backups")
	return cmd
}

func scheduleRemoveCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Aliases: []string{"rm"}, Short: "Remove a backup schedule, and keep its backups",
		Long: `Remove a schedule and stop its running backups. Its existing backups stay and no longer expire, even
if a new schedule gets the same name.`,
		Example: "  pstorage -c pcs1 backup schedule remove nightly",
		Args:    cmdutil.Exactly("NAME"),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			return env.Done(env.Admin().RemoveBackupSchedule(ctx, args[0]), "removed schedule %s", args[0])
		}),
	}
}

func jobsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "jobs", Short: "List running and waiting background jobs",
		Long: `List the cluster's background jobs, such as scheduled backups and prunes, with their hosts and
progress. A failed job shows its last error and the time of the next attempt. "task list" shows the
same work, and also the finished tasks.`,
		Example: "  pstorage -c pcs1 backup jobs",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			jobs, err := env.Admin().Jobs(ctx)
			return cmdutil.Show(env, jobs, err, print.JobTable)
		}),
	}
}
