package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/history"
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
		Use: "history [--since TIME] [--step TIME]", Short: "Show load, latency, space and state of the last day",
		Long: `Show how the cluster was during the last day, and when it will be full if data go on growing as they did.

Each line has the worst state of its step with the problems of that time, the average load of all clients, the chunk server whose requests took the longest, and the space at the step's end. get-event tells what has happened, and to what.`,
		Example: "  pstorage -c pcs1 history\n  pstorage -c pcs1 history --since 03:00 --step 1m\n  pstorage -c pcs1 history --step 1m --json",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.since, "since", "", "only from `TIME` on: an age (90m), a time (03:00), or a date and a time")
	cmd.Flags().StringVar(&o.step, "step", "", "`TIME` that a line stands for, 1m to 24h (default: so that there are at most 25)")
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
	options.Since, err = parseSince(o.since, now)
	return options, err
}
