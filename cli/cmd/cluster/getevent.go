package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/events"
	"pstorage/meta/metapb"
	"pstorage/meta/retry"
)

// followEvery is how often get-event --follow asks for new events.
const followEvery = 500 * time.Millisecond

// eventFilter has the options of get-event that choose events, as they were typed.
type eventFilter struct {
	since, severity string
	systems         []string
	last            uint32
}

func GetEventCommand(env *cmdutil.Env) *cobra.Command {
	var filter eventFilter
	var follow bool
	cmd := &cobra.Command{
		Use: "get-event [--since TIME] [--severity LEVEL] [--follow]", Short: "Show what has happened in the cluster",
		Long: `Show the cluster's log of events, the oldest first: when problems began and ended, what the cluster has decided, and what administrators have changed. The last 10,000 are kept.

An event that repeats within an hour is one line with a count. Times are those of this machine's zone.

  JRN  the metadata servers among themselves    VOL  volumes and snapshots    SEC  machines and certificates
  MDS  chunk servers, replicas and room         HA   targets and their hosts  NET  network and clocks
  CFG  settings

With --follow and --json, each event is a JSON object on a line of its own.`,
		Example: "  pstorage -c pcs1 get-event --since 8h --severity warning\n  pstorage -c pcs1 get-event --since '2026-12-24 03:00' --system HA\n  pstorage -c pcs1 get-event -n 10 --follow",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			request, err := filter.request(time.Now())
			if err != nil {
				return err
			}
			meta, err := env.NewClient()
			if err != nil {
				return err
			}
			if follow {
				return untilEnded(cmd, func(ctx context.Context) error { return followEvents(ctx, env, meta, request) })
			}
			return showEvents(cmd.Context(), env, meta, request)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&filter.since, "since", "", "only events from `TIME` on: an age (90m, 2d), a time (03:00), a date (2026-12-24), or both")
	flags.StringVarP(&filter.severity, "severity", "s", "info", "only events of this `LEVEL` and graver ones: info, warning, error")
	flags.StringSliceVar(&filter.systems, "system", nil, "only events of these `PARTS`: "+strings.Join(events.Systems, ", "))
	flags.Uint32VarP(&filter.last, "last", "n", 0, "only the last `N` of them")
	flags.BoolVarP(&follow, "follow", "f", false, "go on with new events, until Ctrl-C")
	_ = cmd.RegisterFlagCompletionFunc("severity", cobra.FixedCompletions([]string{"info", "warning", "error"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("system", cobra.FixedCompletions(events.Systems, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// request checks the options, and returns what the metadata servers are asked.
func (f eventFilter) request(now time.Time) (*metapb.ListEventsRequest, error) {
	least, err := events.ParseSeverity(f.severity)
	if err != nil {
		return nil, cmdutil.Usagef("--severity %w", err)
	}
	out := &metapb.ListEventsRequest{Least: least, Limit: f.last}
	for _, s := range f.systems {
		if !slices.Contains(events.Systems, strings.ToUpper(s)) {
			return nil, cmdutil.Usagef("--system %q: must be one of %s", s, strings.Join(events.Systems, ", "))
		}
		out.Systems = append(out.Systems, strings.ToUpper(s))
	}
	if f.since != "" {
		since, err := parseSince(f.since, now)
		if err != nil {
			return nil, err
		}
		out.SinceUnixMs = since.UnixMilli()
	}
	return out, nil
}

// parseSince reads a time in the past. A time of day means the last time that the clock showed it.
func parseSince(text string, now time.Time) (time.Time, error) {
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	if number, has := strings.CutSuffix(text, "d"); has {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return now.AddDate(0, 0, -int(days)), nil
		}
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if t, err := time.Parse(layout, text); err == nil {
			if t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location()); t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t, nil
		}
	}
	return time.Time{}, cmdutil.Usagef("--since %q: must be an age (90m, 8h, 2d), a time (03:00), a date (2026-12-24), or a date and a time", text)
}

func listEvents(ctx context.Context, env *cmdutil.Env, meta metapb.EventsClient, request *metapb.ListEventsRequest) (*metapb.ListEventsReply, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	reply, err := meta.ListEvents(ctx, request)
	return reply, env.Explain("events", err)
}

func showEvents(ctx context.Context, env *cmdutil.Env, meta metapb.EventsClient, request *metapb.ListEventsRequest) error {
	reply, err := listEvents(ctx, env, meta, request)
	if err != nil {
		return err
	}
	all := views.NewEvents(reply.Events)
	return env.Show(all, func(w io.Writer) error {
		fmt.Fprintln(w, print.EventTitle)
		return writeEvents(env, all)
	})
}

// followEvents writes events until the context ends. Once the metadata servers have answered, it
// waits for them however long they are away.
func followEvents(ctx context.Context, env *cmdutil.Env, meta metapb.EventsClient, request *metapb.ListEventsRequest) error {
	for first := true; ctx.Err() == nil; first = false {
		reply, err := listEvents(ctx, env, meta, request)
		switch {
		case ctx.Err() != nil, !first && cmdutil.ExitCode(err) == cmdutil.ExitUnreachable:
		case err != nil:
			return err
		case reply.Last < request.After: // the metadata were recovered from an older state
			request.After, request.SinceUnixMs = 0, time.Now().Add(-time.Minute).UnixMilli()
		default:
			if first {
				env.Say("%s", print.EventTitle)
			}
			if err := writeEvents(env, views.NewEvents(reply.Events)); err != nil {
				return err
			}
			request.After, request.Limit = reply.Last, 0
		}
		_ = retry.Sleep(ctx, followEvery) // the loop looks at the context
	}
	return nil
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
