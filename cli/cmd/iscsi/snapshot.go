package iscsi

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmd/volume"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func lunSnapshotCreateCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	var o snapshot.SnapshotOptions
	cmd := &cobra.Command{
		Use: "snapshot-create -t IQN [-l NUMBER]", Short: "Take a snapshot of a LUN, or of all LUNs of a target at once",
		Long: `Take a snapshot of a LUN, in use or not. Without -l, snapshots of all LUNs of the target are taken, of one moment. What initiators have in memory
and have not written yet is not in it: have them flush their file systems first where that matters.`,
		Example: `  pstorage-iscsi -c pcs1 snapshot-create -t iqn.2014-04.com.pstorage:test1 -l 1
  pstorage-iscsi -c pcs1 snapshot-create -t test1 --description nightly`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			luns, err := lunsOf(env, cmd, &f)
			if err != nil {
				return err
			}
			request, err := o.Request(volumesOf(luns))
			if err != nil {
				return err
			}
			taken, err := snapshot.TakeSnapshots(env, cmd, request)
			if err != nil {
				return err
			}
			shown := ofLUNs(taken, luns)
			return env.Show(shown, func(w io.Writer) (err error) {
				for _, s := range shown {
					_, err = fmt.Fprintf(w, "Snapshot %s successfully created.\n", s.UUID)
				}
				return err
			})
		},
	}
	addLUNFlags(env, cmd, &f, "")
	o.Flags(cmd)
	return cmd
}

func lunSnapshotListCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	cmd := &cobra.Command{
		Use: "snapshot-list -t IQN [-l NUMBER]", Short: "List the snapshots of a LUN, or of all LUNs of a target",
		Long:    "List snapshots, oldest first; times are UTC. C: what the LUN has now began with the snapshot marked.",
		Example: "  pstorage-iscsi -c pcs1 snapshot-list -t iqn.2014-04.com.pstorage:test1 -l 1",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			luns, err := lunsOf(env, cmd, &f)
			if err != nil {
				return err
			}
			var all []*metapb.Snapshot
			err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				for _, l := range luns {
					reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: l.volume})
					if err != nil {
						return snapshot.ExplainSnapshot(env, "list snapshots", err)
					}
					all = append(all, reply.GetSnapshots()...)
				}
				return nil
			})
			if err != nil {
				return err
			}
			shown := ofLUNs(all, luns)
			return env.Show(shown, func(w io.Writer) error { return print.LUNSnapshotTable(w, shown, f.number < 0) })
		},
	}
	addLUNFlags(env, cmd, &f, "")
	return cmd
}

func lunSnapshotInfoCommand(env *cmdutil.Env) *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use: "snapshot-info -u UUID", Short: "Show a snapshot of a LUN",
		Long:    "Show a snapshot of a LUN; its time is UTC.",
		Example: "  pstorage-iscsi -c pcs1 snapshot-info -u 9c98b442-7482-4fd0-9c45-9259374ca84e",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := lunSnapshot(env, cmd, id)
			if err != nil {
				return err
			}
			return env.Show(found, func(w io.Writer) error { return print.LUNSnapshotText(w, found) })
		},
	}
	lunSnapshotFlag(env, cmd, &id)
	return cmd
}

func lunSnapshotDeleteCommand(env *cmdutil.Env) *cobra.Command {
	var id string
	var yes bool
	cmd := &cobra.Command{
		Use: "snapshot-delete -u UUID", Short: "Delete a snapshot of a LUN",
		Long: `Delete a snapshot of a LUN, in use or not. What the next snapshot, or the LUN itself, still needs of it is merged into that, in the background. It asks
first, and refuses what is protected ("pstorage snapshot unprotect").`,
		Example: "  pstorage-iscsi -c pcs1 snapshot-delete -u a1f54314-bc06-40c6-a587-965feb9d85bb",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := lunSnapshot(env, cmd, id)
			if err != nil {
				return err
			}
			question := fmt.Sprintf("Delete snapshot %s of LUN %d of %s?", found.UUID, *found.LUN, found.Target)
			return snapshot.DeleteSnapshots(env, cmd, []views.Snapshot{found}, yes, question)
		},
	}
	lunSnapshotFlag(env, cmd, &id)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// lunSnapshotFlag adds the flag -u of commands about one snapshot.
func lunSnapshotFlag(env *cmdutil.Env, cmd *cobra.Command, id *string) {
	cmd.Flags().StringVarP(id, "uuid", "u", "", "`UUID` of the snapshot")
	_ = cmd.RegisterFlagCompletionFunc("uuid", func(cmd *cobra.Command, _ []string, _ string) (ids []string, _ cobra.ShellCompDirective) {
		env.Timeout = cmdutil.CompleteTime
		_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
			reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{All: true})
			for _, s := range views.NewSnapshots(reply.GetSnapshots()) {
				ids = append(ids, s.UUID)
			}
			return err
		})
		return ids, cobra.ShellCompDirectiveNoFileComp
	})
}

// lunSnapshot finds a snapshot, and the LUN whose snapshot it is.
func lunSnapshot(env *cmdutil.Env, cmd *cobra.Command, text string) (views.Snapshot, error) {
	if text == "" {
		return views.Snapshot{}, cmdutil.Usagef("which snapshot? Name it with -u UUID")
	}
	id, err := snapshot.SnapshotID(text)
	if err != nil {
		return views.Snapshot{}, err
	}
	var found *metapb.Snapshot
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: id, ReadsParent: true})
		found = reply.GetSnapshot()
		return snapshot.ExplainSnapshot(env, "snapshot "+text, err)
	})
	if err != nil {
		return views.Snapshot{}, err
	}
	luns, err := allLUNs(env, cmd)
	if err != nil {
		return views.Snapshot{}, err
	}
	view := ofLUNs([]*metapb.Snapshot{found}, luns)[0]
	if view.LUN == nil {
		return view, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("snapshot %s is of volume %s, which is no LUN (%q shows it)", text, view.Volume, "pstorage snapshot info"))
	}
	return view, nil
}

// lun is a LUN of a target, with its volume.
type lun struct {
	target string
	number uint32
	volume string
}

func volumesOf(luns []lun) (paths []string) {
	for _, l := range luns {
		paths = append(paths, l.volume)
	}
	return paths
}

func lunsIn(t *targetpb.Target) (out []lun) {
	for _, l := range t.GetLuns() {
		out = append(out, lun{t.GetName(), l.GetNumber(), l.GetPath()})
	}
	return out
}

// lunsOf returns the LUN that the flags name, or all LUNs of the target.
func lunsOf(env *cmdutil.Env, cmd *cobra.Command, f *lunFlags) ([]lun, error) {
	name, err := f.target.name()
	if err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("lun") && f.number < 0 {
		return nil, cmdutil.Usagef("LUN %d: it is a number from 0 on", f.number)
	}
	t, err := lookAt(env, cmd, name)
	if err != nil {
		return nil, err
	}
	all := lunsIn(t)
	if len(all) == 0 {
		return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("target %s has no LUN", name))
	}
	if f.number < 0 {
		return all, nil
	}
	for _, l := range all {
		if l.number == uint32(f.number) {
			return []lun{l}, nil
		}
	}
	return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("target %s has no LUN %d", name, f.number))
}

func allLUNs(env *cmdutil.Env, cmd *cobra.Command) (all []lun, err error) {
	err = withTargets(env, cmd, "list targets", func(ctx context.Context, targets targetpb.TargetsClient) error {
		reply, err := targets.ListTargets(ctx, &targetpb.ListTargetsRequest{})
		for _, t := range reply.GetTargets() {
			all = append(all, lunsIn(t)...)
		}
		return err
	})
	return all, err
}

// ofLUNs converts snapshots to views, with the LUNs that they belong to.
func ofLUNs(list []*metapb.Snapshot, luns []lun) []views.Snapshot {
	shown := views.NewSnapshots(list)
	for i, s := range list {
		for _, l := range luns {
			if l.volume == s.GetPath() {
				shown[i].Target, shown[i].LUN = l.target, &l.number
			}
		}
	}
	return shown
}

func lunSnapshotScheduleCommand(env *cmdutil.Env) *cobra.Command {
	var f lunFlags
	cmd := &cobra.Command{
		Use: "snapshot-schedule -t IQN [-l NUMBER] [hourly=N] [daily=N] [weekly=N]", Short: "Take snapshots of LUNs by themselves, and keep so many",
		Long: `Have the cluster take snapshots of a LUN, or without -l of each LUN that the target has now, every hour, day or week, and keep the newest N of each; "none" ends that, and lets
those stay that there are. Without a schedule, show what is set. It is the same as "pstorage snapshot schedule" of the LUN's volume.`,
		Example: `  pstorage-iscsi -c pcs1 snapshot-schedule -t iqn.2014-04.com.pstorage:test1 -l 1 hourly=24 daily=7 weekly=4
  pstorage-iscsi -c pcs1 snapshot-schedule -t test1
  pstorage-iscsi -c pcs1 snapshot-schedule -t test1 none`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			luns, err := lunsOf(env, cmd, &f)
			if err != nil {
				return err
			}
			schedules, err := snapshot.Schedule(env, cmd, volumesOf(luns), args)
			if err != nil {
				return err
			}
			return env.Show(schedules, func(w io.Writer) (err error) {
				for i, v := range schedules {
					_, err = fmt.Fprintf(w, "snapshots of LUN %d: %s\n", luns[i].number, v.Schedule)
				}
				return err
			})
		},
	}
	addLUNFlags(env, cmd, &f, "")
	return cmd
}

func lunSnapshotSwitchCommand(env *cmdutil.Env) *cobra.Command {
	var id string
	var yes bool
	cmd := &cobra.Command{
		Use: "snapshot-switch -u UUID", Short: "Have a LUN go on from a snapshot",
		Long: "Have a LUN hold again what it held when a snapshot was taken. " + snapshot.SwitchExplanation + ` Its target has to be stopped; initiators find the same disk
when it is started again, of the size that it had then. It asks first.`,
		Example: `  pstorage-iscsi -c pcs1 stop -t iqn.2014-04.com.pstorage:test1
  pstorage-iscsi -c pcs1 snapshot-switch -u a1f54314-bc06-40c6-a587-965feb9d85bb
  pstorage-iscsi -c pcs1 start -t iqn.2014-04.com.pstorage:test1`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := lunSnapshot(env, cmd, id)
			if err != nil {
				return err
			}
			question := fmt.Sprintf("Switch LUN %d of %s to snapshot %s? What was written since its newest snapshot is lost.", *found.LUN, found.Target, found.UUID)
			_, err = snapshot.SwitchSnapshot(env, cmd, found, yes, question)
			return err
		},
	}
	lunSnapshotFlag(env, cmd, &id)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return cmd
}

// warnOfLUN is warnOfWaits for a new LUN, whose initiators would hang.
func warnOfLUN(env *cmdutil.Env, cmd *cobra.Command, t *targetpb.Target, number uint32) {
	_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		for _, l := range lunsIn(t) {
			if l.number != number {
				continue
			}
			if file, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: l.volume}); err == nil {
				volume.WarnOfWaits(ctx, env, meta, file)
			}
		}
		return nil // the LUN was added, even if these calls fail
	})
}
