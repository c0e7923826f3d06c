package cluster

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/cli/top"
)

const (
	// topEvents is how many of the last events top can scroll through.
	topEvents = 200
	// historyAge is how old the history that top shows may be.
	historyAge = 10 * time.Second
)

// TopCommand returns `pstorage top`.
func TopCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Monitor the cluster interactively",
		Long: `Show a continuously updated view of the cluster: its problems, space, I/O, servers, clients,
disks and events. Press ? for a list of keys, or q to quit.

If no metadata server responds, top keeps showing the last status and its age.`,
		Example: "  pstorage -c pcs1 top", Args: cmdutil.Exactly(),
		RunE: env.RunE(runTop),
	}
}

func runTop(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if env.JSON || !env.Interactive || !env.OutIsTerminal() {
		return cmdutil.Usagef("top requires a terminal; use stat or stat --json instead")
	}
	if _, err := env.Admin().Conn(); err != nil {
		return err
	}
	env.Quiet = true // the screen shows the problem itself
	ctx, stop := daemon.UntilSignal(ctx)
	defer stop()
	var history *views.History
	var asked time.Time
	return top.Run(ctx, env.Cluster, func(ctx context.Context) (views.Status, error) {
		status, err := env.Admin().Status(ctx, topEvents)
		if status = print.OneLine(status); err == nil && time.Since(asked) >= historyAge {
			asked = time.Now()
			history, _ = env.Admin().History(ctx, admin.HistoryOptions{MaxSamples: print.GraphSteps}) // the rest is shown without it
		}
		status.History = history
		return status, err
	})
}
