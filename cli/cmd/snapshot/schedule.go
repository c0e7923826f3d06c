package snapshot

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func snapshotScheduleCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "schedule VOLUME [hourly=N] [daily=N] [weekly=N]", Short: "Take snapshots of a volume by themselves, and keep so many",
		Long: `Have the cluster take snapshots of a volume each hour, day or week, and keep the newest N of each; "none" ends that, and lets those stay that there are. What is not named is not
taken. Periods begin with the hour, the day and Monday, in UTC. A volume that nobody has opened since the last one gets no other.`,
		Example: `  pstorage -c pcs1 snapshot schedule demo hourly=24 daily=7 weekly=4
  pstorage -c pcs1 snapshot schedule demo
  pstorage -c pcs1 snapshot schedule demo none`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			schedules, err := Schedule(env, cmd, []string{path}, args[1:])
			if err != nil {
				return err
			}
			return env.Show(schedules[0], func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "snapshots of %s: %s\n", schedules[0].Name, schedules[0].Schedule)
				return err
			})
		},
	}
}

// Schedule sets the schedule in words for each of the volumes. Without words it only looks the
// schedules up.
func Schedule(env *cmdutil.Env, cmd *cobra.Command, paths, words []string) (shown []views.Volume, err error) {
	schedule, err := parseSchedule(words)
	if err != nil {
		return nil, err
	}
	err = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		for _, path := range paths {
			var f *metapb.FileInfo
			if schedule == nil {
				f, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
			} else {
				f, err = meta.SetSchedule(ctx, &metapb.SetScheduleRequest{Path: path, Schedule: schedule})
			}
			if err != nil {
				return env.Explain("schedule snapshots of "+path[1:], err)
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
			return nil, cmdutil.Usagef("%q: a schedule is hourly=N, daily=N, weekly=N, or none", word)
		}
		*lines[name] = uint32(n)
	}
	return s, nil
}
