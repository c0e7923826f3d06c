package cluster

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/cli/top"
	"pstorage/meta/history"
	"pstorage/meta/metapb"
)

const (
	// historyLines is how many steps are shown at most, unless --step is given: the hours of a day.
	historyLines = 25
	// historyAge is how old the history that top shows may be.
	historyAge = 10 * time.Second
)

func HistoryCommand(env *cmdutil.Env) *cobra.Command {
	var since, step string
	cmd := &cobra.Command{
		Use: "history [--since TIME] [--step TIME]", Short: "Show load, latency, space and state of the last day",
		Long: `Show how the cluster was during the last day, and when it will be full if data go on growing as they did.

Each line has the worst state of its step with the problems of that time, the average load of all clients, the chunk server whose requests took the longest, and the space at the step's end. get-event tells what has happened, and to what.`,
		Example: "  pstorage -c pcs1 history\n  pstorage -c pcs1 history --since 03:00 --step 1m\n  pstorage -c pcs1 history --step 1m --json",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			request, err := historyRequest(since, step, time.Now())
			if err != nil {
				return err
			}
			meta, err := env.NewClient()
			if err != nil {
				return err
			}
			view, err := getHistory(cmd.Context(), env, meta, request)
			if err != nil {
				return err
			}
			return env.Show(view, func(w io.Writer) error { return print.HistoryText(w, view) })
		},
	}
	cmd.Flags().StringVar(&since, "since", "", "only from `TIME` on: an age (90m), a time (03:00), or a date and a time")
	cmd.Flags().StringVar(&step, "step", "", "`TIME` that a line stands for, 1m to 24h (default: so that there are at most 25)")
	return cmd
}

// historyRequest checks the options, and returns what the metadata servers are asked.
func historyRequest(since, step string, now time.Time) (*metapb.GetHistoryRequest, error) {
	request := &metapb.GetHistoryRequest{MostSamples: historyLines}
	if step != "" {
		d, err := time.ParseDuration(step)
		if err != nil || history.CheckStep(d) != nil {
			return nil, cmdutil.Usagef("--step %q: %w", step, history.ErrStep)
		}
		request.StepSeconds = uint32(d / time.Second)
	}
	if since != "" {
		from, err := parseSince(since, now)
		if err != nil {
			return nil, err
		}
		request.SinceUnix = from.Unix()
	}
	return request, nil
}

func getHistory(ctx context.Context, env *cmdutil.Env, meta metapb.HistoryClient, request *metapb.GetHistoryRequest) (*views.History, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	reply, err := meta.GetHistory(ctx, request)
	if err != nil {
		return nil, env.Explain("history", err)
	}
	return views.NewHistory(reply), nil
}

// withHistory adds the last day to what top shows. If that cannot be had, the rest is shown
// without.
func withHistory(env *cmdutil.Env, meta metapb.HistoryClient, look top.Look) top.Look {
	var last *views.History
	var asked time.Time
	return func(ctx context.Context) (views.Status, error) {
		status, err := look(ctx)
		if err == nil && time.Since(asked) >= historyAge {
			asked = time.Now()
			last, _ = getHistory(ctx, env, meta, &metapb.GetHistoryRequest{MostSamples: print.GraphSteps})
		}
		status.History = last
		return status, err
	}
}
