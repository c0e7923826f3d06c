// Package cluster has the commands that show and configure the cluster as a whole: stat, top,
// history, get-event, get-config, set-config, discover, make-report and version.
package cluster

import (
	"context"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

const (
	// maxRows is how many rows of a table a terminal gets. Pipes and files get all.
	maxRows = 20
	// minWidth is the width of the output, unless the terminal is wider.
	minWidth = 100
	// statEvents is how many of the last events stat shows.
	statEvents = 5
)

type statOptions struct {
	hwid, check, wide bool
}

// StatCommand returns `pstorage stat`.
func StatCommand(env *cmdutil.Env) *cobra.Command {
	var o statOptions
	cmd := &cobra.Command{
		Use: "stat [VOLUME...]", Short: "Show cluster health, or the space that volumes use",
		Long: `Show the health of the cluster, its space, and its servers and clients. Each problem is listed
once, with its effects and a suggested action. The health is one of:

  healthy     all servers are up, and all data is fully replicated
  degraded    a server is down, or some data has fewer replicas than configured
  blocked     writes are waiting for replicas or for free space
  failure     some data cannot be read, or automatic recovery is suspended
  unknown     the leader waits for reports after an election, or checks chunks for lost blocks

With --check, stat prints one line and exits with a monitoring plugin's code: 0 (OK), 1 (WARNING:
degraded, or any warning), 2 (CRITICAL: blocked or failure) or 3 (UNKNOWN: also on any error).

With volume names, stat shows how much data each volume holds, excluding blocks of zeros:

  DATA        data that can be read from the volume
  UNIQUE      the part of DATA that was written since the latest snapshot
  SHARED      the rest of DATA, which is shared with snapshots or with the parent of a clone
  SNAPSHOTS   data that was written before the latest snapshot or rollback and is still retained
  SPACE       UNIQUE plus SNAPSHOTS, multiplied by the number of replicas, minus the space that
              erasure coding and compression save`,
		Example:           "  pstorage -c pcs1 stat\n  pstorage -c pcs1 stat --check\n  pstorage -c pcs1 stat db logs",
		ValidArgsFunction: env.CompleteVolumes,
		RunE:              func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if err = env.WrongFlag(cmd, err); slices.Contains(env.Args, "--check") {
			return cmdutil.Coded(checkUnknown, err) // the usual code would mean CRITICAL
		}
		return err
	})
	cmd.Flags().BoolVar(&o.hwid, "license-hwid", false, "show only the cluster's hardware ID for licenses")
	cmd.Flags().BoolVar(&o.check, "check", false, "print one line, and report the health in the exit code")
	cmd.Flags().BoolVarP(&o.wide, "wide", "w", false, "show all columns, and do not wrap lines")
	return cmd
}

func (o *statOptions) run(cmd *cobra.Command, env *cmdutil.Env, names []string) error {
	if o.check {
		return o.checkHealth(cmd.Context(), env, names)
	}
	if o.hwid {
		return showHWID(cmd.Context(), env)
	}
	if len(names) > 0 {
		return statVolumes(env, cmd, names)
	}
	return o.showStatus(cmd.Context(), env)
}

func (o *statOptions) showStatus(ctx context.Context, env *cmdutil.Env) error {
	status, err := env.Admin().Status(ctx, statEvents)
	if err != nil {
		return err
	}
	var screen print.Screen
	if env.OutIsTerminal() {
		screen.Rows = maxRows
	}
	if !o.wide {
		screen.Width = max(minWidth, env.OutWidth())
	}
	return env.Show(status, func(w io.Writer) error { return print.StatusText(w, status, screen) })
}

// Exit codes of --check, as Nagios-compatible monitoring systems expect them.
const (
	checkOK = iota
	checkWarning
	checkCritical
	checkUnknown
)

var verdicts = [...]string{checkOK: "OK", checkWarning: "WARNING", checkCritical: "CRITICAL", checkUnknown: "UNKNOWN"}

func checkCode(s views.Status) int {
	switch state := s.State(); {
	case state == "unknown":
		return checkUnknown
	case state == "blocked" || state == "failure":
		return checkCritical
	case state == "degraded" || len(s.Conditions) > 0:
		return checkWarning
	}
	return checkOK
}

// checkHealth reports the health in the exit code.
func (o *statOptions) checkHealth(ctx context.Context, env *cmdutil.Env, names []string) error {
	if o.hwid || len(names) > 0 {
		return cmdutil.Coded(checkUnknown,
			admin.Errorf(admin.Invalid, "--check applies to the whole cluster and cannot be combined with volume names or --license-hwid"))
	}
	status, err := env.Admin().Status(ctx, 0)
	if err != nil {
		env.Say("%s: the cluster status is unavailable.", verdicts[checkUnknown])
		return cmdutil.Coded(checkUnknown, err)
	}
	code := checkCode(status)
	if err := env.Print(status, "%s", print.CheckLine(verdicts[code], status)); err != nil || code == checkOK {
		return cmdutil.Coded(checkUnknown, err)
	}
	return cmdutil.Printed(code, admin.Errorf(admin.Failed, "%s", print.CheckLine(verdicts[code], status)))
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
