package iscsi

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/nvmeterms"
)

// lunSnapshotOptions are the flags of the commands about the snapshots of one or all LUNs.
type lunSnapshotOptions struct {
	lunOptions
	snapshot admin.SnapshotOptions
	expire   bool // --yes of snapshot-schedule
}

// luns returns the LUN that the flags name, or all LUNs of the target.
func (o *lunSnapshotOptions) luns(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command) (admin.LUNs, error) {
	number := cmdutil.IfGiven(cmd, "lun", uint32(o.number))
	if o.target != "" && number != nil && o.number < 0 {
		return admin.LUNs{}, cmdutil.Usagef("invalid LUN number %d: must not be negative", o.number)
	}
	return env.Admin().SelectLUNs(ctx, o.target, number)
}

func lunSnapshotCreateCommand(env *cmdutil.Env) *cobra.Command {
	var o lunSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-create -t IQN [-l NUMBER]", Short: "Create a snapshot of one LUN or all LUNs of a target",
		Long: `Create a snapshot of a LUN, which can be in use. Without -l, the command creates snapshots of all
LUNs of the target at the same instant. They also appear in "pstorage snapshot list".

Snapshots are crash-consistent: they do not include data that initiators have cached but not yet
written. Flush or freeze the file systems first if you need that data.`,
		Example: `  pstorage-iscsi -c pcs1 snapshot-create -t iqn.2014-04.com.pstorage:test1 -l 1
  pstorage-iscsi -c pcs1 snapshot-create -t test1 --description nightly`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.create(cmd.Context(), env, cmd) },
	}
	o.flags(env, cmd, "")
	cmdutil.SnapshotFlags(cmd, &o.snapshot)
	return cmd
}

func (o *lunSnapshotOptions) create(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command) error {
	luns, err := o.luns(ctx, env, cmd)
	if err != nil {
		return err
	}
	taken, err := env.Admin().TakeLUNSnapshots(ctx, luns, o.snapshot)
	for _, s := range taken {
		env.Say("Snapshot %s successfully created.", s.UUID)
	}
	return env.ShowJSON(taken, err)
}

func lunSnapshotListCommand(env *cmdutil.Env) *cobra.Command {
	var o lunSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-list -t IQN [-l NUMBER]", Short: "List the snapshots of a LUN or target",
		Long: "List the snapshots of a LUN, or of all LUNs of a target, oldest first. Times are in UTC. Column C\n" +
			"marks the snapshot on which the current contents of the LUN are based.",
		Example: "  pstorage-iscsi -c pcs1 snapshot-list -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.list(cmd.Context(), env, cmd) },
	}
	o.flags(env, cmd, "")
	return cmd
}

func (o *lunSnapshotOptions) list(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command) error {
	luns, err := o.luns(ctx, env, cmd)
	if err != nil {
		return err
	}
	all, err := env.Admin().ListLUNSnapshots(ctx, luns)
	if err != nil {
		return err
	}
	return env.Show(all, func(w io.Writer) error { return print.LUNSnapshotTable(w, all, o.number < 0) })
}

func lunSnapshotScheduleCommand(env *cmdutil.Env) *cobra.Command {
	var o lunSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-schedule -t IQN [-l NUMBER] [hourly=N] [daily=N] [weekly=N]", Short: "Schedule LUN snapshots and set their retention",
		Long: `Schedule hourly, daily or weekly snapshots of a LUN, and keep the newest N of each kind. Without -l,
the schedule applies to every LUN that the target currently has.

Specify "none" to remove the schedule and keep the existing snapshots. Without a schedule, the
command shows the current one. See "pstorage snapshot schedule" for details.`,
		Example: `  pstorage-iscsi -c pcs1 snapshot-schedule -t iqn.2014-04.com.pstorage:test1 -l 1 hourly=24 daily=7 weekly=4
  pstorage-iscsi -c pcs1 snapshot-schedule -t test1
  pstorage-iscsi -c pcs1 snapshot-schedule -t test1 none`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error { return o.schedule(cmd.Context(), env, cmd, args) },
	}
	o.flags(env, cmd, "")
	cmdutil.ExpiryFlag(cmd, &o.expire)
	return cmd
}

func (o *lunSnapshotOptions) schedule(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, args []string) error {
	luns, err := o.luns(ctx, env, cmd)
	if err != nil {
		return err
	}
	schedule, err := cmdutil.ParseSchedule(args)
	if err != nil {
		return err
	}
	names := views.Map(luns.LUNs, func(l views.LUN) string { return l.Volume })
	plan, err := env.Admin().PlanSnapshotSchedule(ctx, schedule, names...)
	if err == nil {
		err = env.ConfirmExpiry(plan, o.expire)
	}
	if err != nil {
		return err
	}
	volumes := make([]views.Volume, len(luns.LUNs))
	for i, l := range luns.LUNs {
		if volumes[i], err = env.Admin().ScheduleSnapshots(ctx, l.Volume, schedule); err != nil {
			return err
		}
		env.Say(nvmeterms.For(luns.IQN, "snapshot schedule of LUN %d: %s"), l.Number, volumes[i].Schedule.String())
	}
	return env.ShowJSON(volumes, nil)
}

// oneSnapshotOptions are the flags of the commands about one snapshot.
type oneSnapshotOptions struct {
	uuid string
	yes  bool
}

func (o *oneSnapshotOptions) flags(env *cmdutil.Env, cmd *cobra.Command) {
	cmd.Flags().StringVarP(&o.uuid, "uuid", "u", "", "`UUID` of the snapshot")
	_ = cmd.RegisterFlagCompletionFunc("uuid",
		cmdutil.CompleteFrom(env, (*admin.Client).AllSnapshots, func(s views.Snapshot) string { return s.UUID }))
}

func lunSnapshotInfoCommand(env *cmdutil.Env) *cobra.Command {
	var o oneSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-info -u UUID", Short: "Show a snapshot of a LUN",
		Long:    "Show the details of a LUN snapshot. The creation time is in UTC.",
		Example: "  pstorage-iscsi -c pcs1 snapshot-info -u 9c98b442-7482-4fd0-9c45-9259374ca84e",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.info),
	}
	o.flags(env, cmd)
	return cmd
}

func (o *oneSnapshotOptions) info(ctx context.Context, env *cmdutil.Env, _ []string) error {
	s, err := env.Admin().LUNSnapshot(ctx, o.uuid)
	return cmdutil.Show(env, s, err, print.LUNSnapshotText)
}

func lunSnapshotDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var o oneSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-delete -u UUID", Short: "Delete a snapshot of a LUN",
		Long: `Delete a snapshot of a LUN, which can be in use. Data that the next snapshot or the LUN still needs
is merged in the background.

The command asks for confirmation. To delete a protected snapshot, run "pstorage snapshot unprotect"
first.`,
		Example: "  pstorage-iscsi -c pcs1 snapshot-delete -u a1f54314-bc06-40c6-a587-965feb9d85bb",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.delete),
	}
	o.flags(env, cmd)
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *oneSnapshotOptions) delete(ctx context.Context, env *cmdutil.Env, _ []string) error {
	plan, err := env.Admin().PlanDeleteLUNSnapshot(ctx, o.uuid)
	if err == nil && !o.yes {
		err = env.Confirm(plan.Question(), "--yes")
	}
	if err != nil {
		return err
	}
	return env.Admin().DeleteSnapshots(ctx, plan)
}

func lunSnapshotRollbackCommand(env *cmdutil.Env) *cobra.Command {
	var o oneSnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-rollback -u UUID", Aliases: []string{"snapshot-switch"}, Short: "Roll a LUN back to a snapshot",
		Long: "Roll a LUN back to a snapshot. Take the LUN offline first (lun-set --offline), or stop its target.\n" +
			"Afterward, initiators see the same disk with the contents and size of the snapshot. Those that\n" +
			"stayed logged in must discard cached data: they log out and in again, or remove the device before\n" +
			"you run lun-unblock.\n\n" + cmdutil.RollbackHelp + `

The command asks for confirmation.`,
		Example: `  pstorage-iscsi -c pcs1 lun-set -t test1 -l 1 --offline
  pstorage-iscsi -c pcs1 snapshot-rollback -u a1f54314-bc06-40c6-a587-965feb9d85bb
  pstorage-iscsi -c pcs1 lun-set -t test1 -l 1 --online`,
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.rollback),
	}
	o.flags(env, cmd)
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmdutil.WithClaimsFlag(cmd)
}

func (o *oneSnapshotOptions) rollback(ctx context.Context, env *cmdutil.Env, _ []string) error {
	plan, err := env.Admin().PlanLUNRollback(ctx, o.uuid)
	if err == nil {
		err = env.ConfirmRollback(plan, o.yes)
	}
	if err == nil {
		_, err = env.Admin().Rollback(ctx, plan)
	}
	return err
}
