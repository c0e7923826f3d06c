// Package cluster has the commands that show and configure the cluster as a whole: stat, top,
// history, get-event, get-config, set-config, discover, make-report and version.
package cluster

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

const (
	// maxRows is how many rows of a table a terminal gets. Pipes and files get all.
	maxRows = 20
	// statEvents is how many of the last events stat shows.
	statEvents = 5
)

type statOptions struct {
	hwid bool
}

// StatCommand returns `pstorage stat`.
func StatCommand(env *cmdutil.Env) *cobra.Command {
	var o statOptions
	cmd := &cobra.Command{
		Use: "stat [VOLUME...]", Short: "Show the state of the cluster, or what volumes take",
		Long: `Show the cluster's health with what it is lacking, since when, and what to do; space, chunks and servers.

  healthy     nobody waits, and there are as many copies as wanted
  degraded    fewer copies than wanted, or a server is missing
  blocked     writes wait: too few copies, no room, or no places for copies
  failure     data cannot be read, or the cluster has stopped mending itself
  unknown     another metadata server has led for a few seconds only

Chunks are healthy, degraded (fewer copies than wanted), blocked (too few to take writes) or offline (none can be read).

Of volumes it shows, by 4 KiB block, how much data they hold (zeros left out):

  DATA        what is read from the volume
  UNIQUE      of this, what was written since its newest snapshot
  SHARED      the rest: it is in snapshots too, its own or that which it was cloned from
  SNAPSHOTS   what was written before the newest snapshot, and is kept
  SPACE       UNIQUE and SNAPSHOTS, times the copies of the data`,
		Example:           "  pstorage -c pcs1 stat\n  pstorage -c pcs1 stat --json\n  pstorage -c pcs1 stat db logs",
		ValidArgsFunction: env.CompleteVolumes,
		RunE:              func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().BoolVar(&o.hwid, "license-hwid", false, "show only the id by which licenses name the cluster")
	return cmd
}

func (o *statOptions) run(cmd *cobra.Command, env *cmdutil.Env, names []string) error {
	if o.hwid {
		return showHWID(cmd.Context(), env)
	}
	if len(names) > 0 {
		return statVolumes(env, cmd, names)
	}
	return showStatus(cmd.Context(), env)
}

func showStatus(ctx context.Context, env *cmdutil.Env) error {
	status, err := env.Admin().Status(ctx, statEvents)
	if err != nil {
		return err
	}
	rows := 0
	if env.OutIsTerminal() {
		rows = maxRows
	}
	return env.Show(status, func(w io.Writer) error { return print.StatusText(w, status, rows) })
}

func showHWID(ctx context.Context, env *cmdutil.Env) error {
	l, err := env.Admin().License(ctx)
	return env.Result(map[string]string{"hwid": l.HWID}, err, "%s", l.HWID)
}

// statVolumes shows how much space volumes use.
func statVolumes(env *cmdutil.Env, cmd *cobra.Command, names []string) error {
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		surveys, err := env.Admin().VolumeUsage(ctx, names...)
		return cmdutil.Show(env, surveys, err, print.SurveyTable)
	})
}
