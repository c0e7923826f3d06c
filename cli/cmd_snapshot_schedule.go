package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

func (a *app) snapshotScheduleCommand() *cobra.Command {
	return &cobra.Command{
		Use: "schedule VOLUME [hourly=N] [daily=N] [weekly=N]", Short: "Take snapshots of a volume by themselves, and keep so many",
		Long: `Have the cluster take snapshots of a volume each hour, day or week, and keep the newest N of each; "none" ends that, and lets those stay that there are. What is not named is not
taken. Periods begin with the hour, the day and Monday, in UTC. A volume that nobody has opened since the last one gets no other.`,
		Example: `  pstorage -c pcs1 snapshot schedule demo hourly=24 daily=7 weekly=4
  pstorage -c pcs1 snapshot schedule demo
  pstorage -c pcs1 snapshot schedule demo none`,
		Args: atLeast("VOLUME"), ValidArgsFunction: a.completeVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := volumePath(args[0])
			if err != nil {
				return err
			}
			schedules, err := a.schedule(cmd, []string{path}, args[1:])
			if err != nil {
				return err
			}
			return a.show(schedules[0], func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "snapshots of %s: %s\n", schedules[0].Name, schedules[0].Schedule)
				return err
			})
		},
	}
}

func (a *app) lunSnapshotScheduleCommand() *cobra.Command {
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
			luns, err := a.lunsOf(cmd, &f)
			if err != nil {
				return err
			}
			schedules, err := a.schedule(cmd, volumesOf(luns), args)
			if err != nil {
				return err
			}
			return a.show(schedules, func(w io.Writer) (err error) {
				for i, v := range schedules {
					_, err = fmt.Fprintf(w, "snapshots of LUN %d: %s\n", luns[i].number, v.Schedule)
				}
				return err
			})
		},
	}
	a.lunFlags(cmd, &f, "")
	return cmd
}

// schedule sets the schedule in words for each of the volumes. Without words it only looks the
// schedules up.
func (a *app) schedule(cmd *cobra.Command, paths, words []string) (shown []views.Volume, err error) {
	schedule, err := parseSchedule(words)
	if err != nil {
		return nil, err
	}
	err = a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		for _, path := range paths {
			var f *metapb.FileInfo
			if schedule == nil {
				f, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
			} else {
				f, err = meta.SetSchedule(ctx, &metapb.SetScheduleRequest{Path: path, Schedule: schedule})
			}
			if err != nil {
				return a.explain("schedule snapshots of "+path[1:], err)
			}
			shown = append(shown, views.NewVolume(f))
		}
		return nil
	})
	return shown, err
}

// parseSchedule parses hourly=N daily=N weekly=N, or none. Without words it returns nil.
func parseSchedule(words []string) (*metapb.Schedule, error) {
	if len(words) == 0 {
		return nil, nil
	}
	s := &metapb.Schedule{}
	if len(words) == 1 && words[0] == "none" {
		return s, nil
	}
	lines := map[string]*uint32{"hourly": &s.Hourly, "daily": &s.Daily, "weekly": &s.Weekly}
	for _, word := range words {
		name, text, _ := strings.Cut(word, "=")
		n, err := strconv.ParseUint(text, 10, 16)
		if lines[name] == nil || err != nil {
			return nil, usagef("%q: a schedule is hourly=N, daily=N, weekly=N, or none", word)
		}
		*lines[name] = uint32(n)
	}
	return s, nil
}
