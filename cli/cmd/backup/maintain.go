package backup

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
)

func checkCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	var sample string
	cmd := &cobra.Command{
		Use: "check", Short: "Verify the backups in a repository",
		Long: `Verify the structure of all backups, and download and verify their data. With --sample, only a
random part of the data is downloaded. This command needs no cluster.

If the repository is damaged, the command lists the affected backups and exits with code 6. The next
backup of a volume uploads its damaged blocks again. For a registered repository, the cluster
records the result with its volumes.`,
		Example: "  pstorage backup check --repo /mnt/backups --password-file key\n" +
			"  pstorage backup check --sample 5% --repo s3://backups/pcs1 --password-file key",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			share, err := parseShare(sample)
			if err != nil {
				return err
			}
			return f.with(cmd, env, func(ctx context.Context, r *admin.Repository) error {
				if f.isLocation() || f.asOf != "" {
					return runCheck(ctx, env, r.Check, share)
				}
				return runCheck(ctx, env, func(ctx context.Context, o repo.CheckOptions) (views.BackupCheck, error) {
					return env.Admin().CheckRegistered(ctx, r, o)
				}, share)
			})
		},
	}
	f.add(cmd)
	f.addBandwidth(cmd)
	f.addAsOf(cmd)
	cmd.Flags().StringVar(&sample, "sample", "100%", "`PERCENTAGE` of the data to verify")
	return cmd
}

// parseShare converts a percentage to a fraction. It requires the sign, since 0.5 could mean
// either.
func parseShare(text string) (float64, error) {
	number, signed := strings.CutSuffix(text, "%")
	if percent, err := strconv.ParseFloat(number, 64); signed && err == nil && percent >= 0 && percent <= 100 {
		return percent / 100, nil
	}
	return 0, cmdutil.Usagef("invalid --sample %q: use a percentage from 0%% to 100%%, such as 5%%", text)
}

func runCheck(ctx context.Context, env *cmdutil.Env, check func(context.Context, repo.CheckOptions) (views.BackupCheck, error), share float64) error {
	progress := env.NewProgress()
	result, err := check(ctx, repo.CheckOptions{Sample: share, Progress: func(done, total int64) { progress.Count("packs checked", done, total) }})
	if err := cmdutil.Show(env, result, err, print.BackupCheckText); err != nil {
		return err
	}
	if n := len(result.Damaged); n > 0 {
		return admin.Errorf(admin.Damaged, "%s cannot be restored completely", english.Names("backup", views.Map(result.Damaged, views.Backup.At), n))
	}
	if len(result.Problems) > 0 {
		return admin.Errorf(admin.Damaged, "the repository is damaged, but its remaining backups can be restored")
	}
	return nil
}

func deleteCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	var yes bool
	cmd := &cobra.Command{
		Use: "delete VOLUME@BACKUP...", Aliases: []string{"rm"}, Short: "Delete backups",
		Long: `Delete backups. No other backup depends on them. Run "backup prune" to free their space. A backup
whose volume is unknown because of damage can be specified as @ID.

The command asks for confirmation. Without a terminal, it requires --yes. It needs no cluster.`,
		Example: "  pstorage backup delete db@3fa1c09e --repo s3://backups/pcs1 --password-file key",
		Args:    cmdutil.AtLeast("VOLUME@BACKUP"),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, names []string) error {
			r, err := f.open(ctx, env)
			if err != nil {
				return err
			}
			return runDelete(ctx, env, r, names, yes)
		}),
	}
	f.add(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func runDelete(ctx context.Context, env *cmdutil.Env, r *admin.Repository, names []string, yes bool) error {
	plan, err := r.PlanDeleteBackups(ctx, names...)
	if err == nil && !yes {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err == nil {
		err = r.DeleteBackups(ctx, plan)
	}
	if err != nil {
		return err
	}
	r.RecordDeletion(ctx, env.Admin(), plan)
	for _, b := range plan.Backups() {
		env.Say("deleted backup %s", b.At())
	}
	return env.ShowJSON(plan.Backups(), nil)
}

type pruneOptions struct {
	repositoryFlags
	retention admin.RetentionOptions
	prune     repo.PruneOptions
	yes       bool
}

func pruneCommand(env *cmdutil.Env) *cobra.Command {
	var o pruneOptions
	cmd := &cobra.Command{
		Use: "prune [VOLUME | DIRECTORY/]...", Short: "Apply a retention policy and free unused space",
		Long: `Delete the backups that no --keep flag selects, and free the space of deleted backups. Without a
--keep flag, no backup is deleted. The command lists the backups and asks before it deletes them. It
needs no cluster.

The policy applies separately to each of the specified volumes, or to every volume. Only periods
that have a backup count. Periods are in UTC, and weeks begin on Monday. The command always keeps
the newest backup of a volume, backups dated in the future, and all members of a group if it keeps
one of them. A manual backup never takes the place of a scheduled one in a period.

Backups and restores can run during a prune. The space of a deleted backup is freed by the first
prune after the grace period, so that a running restore of that backup can complete. If data that a
backup needs is missing, the command exits with code 6.`,
		Example: `  pstorage backup prune --keep-daily 7 --keep-weekly 4 --dry-run --repo /mnt/b --password-file key
  pstorage backup prune db --keep-last 10 --yes --repo s3://backups/pcs1 --password-file key`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.retention.Volumes = args; o.prune.Grace < 0 {
				return cmdutil.Usagef("--grace must not be negative")
			}
			if o.retention.Policy.IsZero() && (len(args) > 0 || o.retention.Schedule != "" || o.retention.Cluster != "") {
				return cmdutil.Usagef("selecting backups requires a retention policy, such as --keep-daily 7")
			}
			return o.with(cmd, env, func(ctx context.Context, r *admin.Repository) error { return o.run(ctx, env, r) })
		},
	}
	flags, policy := cmd.Flags(), &o.retention.Policy
	flags.IntVar(&policy.Last, "keep-last", 0, "keep the last `N` backups")
	flags.IntVar(&policy.Hourly, "keep-hourly", 0, "keep the last backup of each of `N` hours")
	flags.IntVar(&policy.Daily, "keep-daily", 0, "keep the last backup of each of `N` days")
	flags.IntVar(&policy.Weekly, "keep-weekly", 0, "keep the last backup of each of `N` weeks")
	flags.IntVar(&policy.Monthly, "keep-monthly", 0, "keep the last backup of each of `N` months")
	flags.StringVar(&o.retention.Schedule, "schedule", "", "apply the policy only to the backups of the schedule with this `NAME`")
	flags.BoolVar(&o.prune.DryRun, "dry-run", false, "show what would be deleted, and change nothing")
	flags.DurationVar(&o.prune.Grace, "grace", repo.DefaultGrace, "`TIME` for which unused data is kept")
	flags.BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	clusterFlag(cmd, &o.retention.Cluster)
	o.add(cmd)
	o.addBandwidth(cmd)
	return cmd
}

func (o *pruneOptions) run(ctx context.Context, env *cmdutil.Env, r *admin.Repository) error {
	plan, err := r.PlanRetention(ctx, o.retention)
	if err == nil && !o.prune.DryRun && !o.yes && len(plan.Backups()) > 0 {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err == nil && !o.prune.DryRun {
		err = r.DeleteBackups(ctx, plan)
	}
	if err != nil {
		return err
	}
	result, err := r.Prune(ctx, o.prune)
	if result.Deleted = plan.Backups(); err != nil && len(result.Deleted) > 0 && !o.prune.DryRun {
		err = fmt.Errorf("deleted %s, but cannot free space: %w", english.Count(len(result.Deleted), "backup"), err)
	}
	err = cmdutil.Show(env, result, err, func(w io.Writer, p views.BackupPrune) error { return print.BackupPruneText(w, p, o.prune.Grace) })
	if err == nil && result.Damaged > 0 {
		return admin.Errorf(admin.Damaged, "%s cannot be restored completely, because data is missing from the repository; "+
			"run backup check for details, and create new backups", english.Count(result.Damaged, "backup"))
	}
	return err
}

func renewLocksCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	cmd := &cobra.Command{
		Use: "renew-locks", Short: "Extend the S3 object locks of everything that the backups need",
		Long: `Extend the object locks of all objects that the backups need. A bucket locks an object only for its
default retention period after the upload, but new backups keep referring to old objects.

The locks are extended to 4/3 of that period from now. Repeat the command after a third of the
period. The cluster does this by itself for a repository that has a schedule. This command needs no
cluster.`,
		Example: "  pstorage backup renew-locks --repo s3://backups/pcs1 --password-file key",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.with(cmd, env, func(ctx context.Context, r *admin.Repository) error {
				locks, err := r.RenewLocks(ctx)
				if err == nil {
					r.RecordRenewal(ctx, env.Admin(), locks)
				}
				return env.Result(locks, err, "locked %s until %s UTC; renew the locks by %s UTC", english.Count(locks.Objects, "object"),
					locks.Until.Format(time.DateTime), locks.Next.Format(time.DateTime))
			})
		},
	}
	f.add(cmd)
	return cmd
}
