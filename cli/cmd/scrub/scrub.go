// Package scrub has the commands that check stored data and resolve diverged replicas.
package scrub

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type options struct {
	wait, status, cancel bool
}

// Command returns `pstorage scrub`.
func Command(env *cmdutil.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "scrub [VOLUME]", Short: "Verify checksums and compare replicas",
		Long: `Read all replicas of a volume and its snapshots, or of the whole cluster. The scrub verifies their
checksums and compares them with each other. Corrupt replicas are repaired automatically. Replicas
that are valid but differ need your decision; see "pstorage help divergence".

The scrub runs in the background while the volumes stay in use, and continues after a change of
leader. If the same scrub is already running, the command joins it.

With --wait, the exit code is 6 if damage remains, and 4 if some chunks could not be checked.`,
		Example: "  pstorage -c pcs1 scrub db --wait\n  pstorage -c pcs1 scrub\n  pstorage -c pcs1 scrub --status",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.wait, "wait", "w", false, "show the progress and wait for the result")
	cmd.Flags().BoolVar(&o.status, "status", false, "list the running and recent scrubs instead of starting one")
	cmd.Flags().BoolVar(&o.cancel, "cancel", false, "stop the scrub that was started with the same VOLUME")
	return cmd
}

func (o *options) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	scrubber, volume := env.Admin().Scrubber(), cmp.Or(args...)
	switch {
	case o.wait && o.status, o.wait && o.cancel, o.status && o.cancel:
		return cmdutil.Usagef("specify only one of --wait, --status and --cancel")
	case o.status:
		all, err := scrubber.List(ctx, volume)
		return cmdutil.Show(env, all, err, writeScrubs)
	case o.cancel:
		s, err := scrubber.Cancel(ctx, volume)
		return env.Result(s, err, "scrub %d is %s", s.ID, s.State)
	}
	s, err := scrubber.Start(ctx, volume)
	if err != nil || !o.wait {
		return env.Result(s, err, `scrub %d is running; "pstorage scrub --status" shows its progress`, s.ID)
	}
	return wait(ctx, env, s.ID)
}

func wait(ctx context.Context, env *cmdutil.Env, id uint64) error {
	progress := env.NewProgress()
	result, err := env.Admin().Scrubber().Wait(ctx, id, func(s views.Scrub) {
		what := "chunks checked"
		if s.Obstacle != "" {
			what += " (some postponed: " + s.Obstacle + ")"
		}
		progress.Count(what, int64(s.Checked), int64(s.Total))
	})
	if err := cmdutil.Show(env, result, err, writeResult); err != nil {
		return err
	}
	return admin.ScrubError(result)
}

func writeResult(w io.Writer, r views.ScrubResult) error {
	if _, err := fmt.Fprintln(w, r.Summary()); err != nil || len(r.Diverged) == 0 {
		return err
	}
	return writeBlocks(w, r.Diverged)
}

func writeScrubs(w io.Writer, all views.Scrubs) error {
	fmt.Fprintln(w, "Last complete scrub (UTC):", date(all.Completed))
	if all.UpgradePending {
		fmt.Fprintln(w, "Not all replicas were compared since the upgrade. That scrub runs once all servers are upgraded.")
	}
	if all.Diverged {
		fmt.Fprintln(w, `Replicas have diverged; run "pstorage divergence list".`)
	}
	if len(all.Scrubs) == 0 {
		return nil
	}
	titles := []string{"ID", "KIND", "VOLUME", "STATE", "CHUNKS", "CORRUPT", "LOST", "STARTED (UTC)", "OBSTACLE"}
	return print.List(w, titles, all.Scrubs, func(s views.Scrub) []string {
		if s.Obstacle == "" && s.Degraded > 0 {
			s.Obstacle = fmt.Sprintf("%d lacked a replica", s.Degraded)
		}
		return []string{fmt.Sprint(s.ID), s.Kind, cmp.Or(s.Volume, "(all)"), s.State, fmt.Sprintf("%d/%d", s.Checked, s.Total),
			fmt.Sprint(s.CorruptBlocks), fmt.Sprint(s.LostBlocks), date(s.Started), cmp.Or(s.Obstacle, "-")}
	})
}

func date(unix int64) string {
	if unix == 0 {
		return "never"
	}
	return time.Unix(unix, 0).UTC().Format(time.DateTime)
}
