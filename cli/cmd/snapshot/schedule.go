package snapshot

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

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
