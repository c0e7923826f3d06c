package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/monitoring/history"
)

// historyLines is how many steps are shown at most, unless --step is given: the hours of a day.
const historyLines = 25

type historyOptions struct {
	since, step string
}

// HistoryCommand returns `pstorage history`.
func HistoryCommand(env *cmdutil.Env) *cobra.Command {
	var o historyOptions
	cmd := &cobra.Command{
		Use: "history [--since TIME] [--step TIME]", Short: "Show load, latency, space and health for the last 24 hours",
		Long: `Show the cluster's load, latency, space usage and health over the last 24 hours, and estimate when
the cluster will be full at the current growth rate.

Each line covers one interval. It shows the worst health state and its causes, the average load of
all clients, the chunk server with the highest latency, and the space usage at the end of the
interval. Use get-event to find out which objects were affected.`,
		Example: "  pstorage -c pcs1 history\n  pstorage -c pcs1 history --since 03:00 --step 1m\n  pstorage -c pcs1 history --step 1m --json",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.since, "since", "", "start at `TIME`: an age (90m), a time (03:00), or a date and time")
	cmd.Flags().StringVar(&o.step, "step", "", "`TIME` covered by each line, in whole minutes from 1m to 24h (default: chosen to fit 25 lines)")
	return cmd
}

func (o *historyOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	options, err := o.parse(time.Now())
	if err != nil {
		return err
	}
	view, err := env.Admin().History(ctx, options)
	return cmdutil.Show(env, view, err, print.HistoryText)
}

func (o *historyOptions) parse(now time.Time) (options admin.HistoryOptions, err error) {
	options.MaxSamples = historyLines
	if o.step != "" {
		if options.Step, err = time.ParseDuration(o.step); err != nil || history.CheckStep(options.Step) != nil {
			return options, cmdutil.Usagef("--step %q: %w", o.step, history.ErrStep)
		}
	}
	options.Since, err = cmdutil.ParsePastTime("--since", o.since, now)
	return options, err
}
