package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/meta/monitoring/events"
)

type getEventOptions struct {
	filter admin.EventFilter
	since  string
	follow bool
}

// GetEventCommand returns `pstorage get-event`.
func GetEventCommand(env *cmdutil.Env) *cobra.Command {
	var o getEventOptions
	cmd := &cobra.Command{
		Use: "get-event [--since TIME] [--severity LEVEL] [--follow]", Short: "Show the cluster event log",
		Long: `Show the cluster's event log, oldest first. The log records when problems began and ended, the
actions that the cluster took, and the changes that administrators made. The cluster retains the
last 10,000 events.

An event that recurs within an hour appears once, with a count. Times are shown in this host's time
zone. Each event belongs to one of these subsystems:

  JRN  metadata servers and their replicated log
  MDS  chunk servers, replicas and free space
  VOL  volumes and snapshots
  HA   targets and the hosts that serve them
  SEC  host authentication and certificates
  NET  networks and clocks
  CFG  configuration

With --follow and --json, each event is printed as one JSON object per line.`,
		Example: "  pstorage -c pcs1 get-event --since 8h --severity warning\n" +
			"  pstorage -c pcs1 get-event --since '2026-12-24 03:00' --system HA\n  pstorage -c pcs1 get-event -n 10 --follow",
		Args: cmdutil.Exactly(),
		RunE: env.RunE(o.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.since, "since", "", "show events since `TIME`: an age (90m, 2d), a time (03:00), a date (2026-12-24), or a date and time")
	flags.StringVarP(&o.filter.Severity, "severity", "s", "info", "minimum severity `LEVEL` to show: info, warning or error")
	flags.StringSliceVar(&o.filter.Systems, "system", nil, "show only these comma-separated `SUBSYSTEMS`: "+strings.Join(events.Systems, ", "))
	flags.Uint32VarP(&o.filter.Last, "last", "n", 0, "show only the last `N` matching events")
	flags.BoolVarP(&o.follow, "follow", "f", false, "keep printing new events until interrupted")
	_ = cmd.RegisterFlagCompletionFunc("severity", cobra.FixedCompletions([]string{"info", "warning", "error"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("system", cobra.FixedCompletions(events.Systems, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (o *getEventOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	var err error
	if o.filter.Since, err = cmdutil.ParsePastTime("--since", o.since, time.Now()); err != nil {
		return err
	}
	if o.follow {
		ctx, stop := daemon.UntilSignal(ctx)
		defer stop()
		title := sync.OnceFunc(func() { env.Say("%s", print.EventTitle) })
		return env.Admin().FollowEvents(ctx, o.filter, func(all []views.Event) error {
			title()
			return writeEvents(env, all)
		})
	}
	all, err := env.Admin().Events(ctx, o.filter)
	if err != nil {
		return err
	}
	return env.Show(all, func(w io.Writer) error {
		fmt.Fprintln(w, print.EventTitle)
		return writeEvents(env, all)
	})
}

// writeEvents writes a line for each event.
func writeEvents(env *cmdutil.Env, all []views.Event) (err error) {
	encoder := json.NewEncoder(env.Out)
	encoder.SetEscapeHTML(false)
	for _, e := range all {
		if env.JSON {
			err = encoder.Encode(e)
		} else {
			_, err = fmt.Fprintln(env.Out, print.EventLine(e))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
