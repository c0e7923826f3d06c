// Package plan runs the commands that compose several operations, such as init and disk replace.
//
// A command inspects the host and the cluster, and lists only the steps that are still missing. It
// keeps no progress of its own, so a command that was killed is simply run again.
package plan

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// Step is one operation of a plan.
type Step struct {
	// Title says what the step does, in the imperative, as in "format /dev/sdb with ext4".
	Title string
	// Destructive steps need the user's consent before any step of the plan runs.
	Destructive bool
	// Run performs the step. It may report its progress any number of times.
	Run func(ctx context.Context, progress Progress) error
}

// Progress reports the state of a step that takes long. Repetitions are omitted.
type Progress func(format string, args ...any)

// Plan is the steps of a command, in order.
type Plan []Step

// Options are the flags that all commands with a plan share.
type Options struct {
	Yes, DryRun bool
}

// AddFlags adds --yes and --dry-run to a command.
func (o *Options) AddFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&o.Yes, "yes", "y", false, "skip confirmation")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the plan, and change nothing")
}

// Run shows the plan, asks before it destroys anything, and performs the steps until one fails.
// It writes only to standard error, which leaves standard output to the command's result.
func (p Plan) Run(ctx context.Context, env *cmdutil.Env, o Options) error {
	p.show(env)
	if o.DryRun {
		return nil
	}
	if !o.Yes && slices.ContainsFunc(p, func(s Step) bool { return s.Destructive }) {
		if err := env.Confirm("The marked steps cannot be undone. Continue?", "-y"); err != nil {
			return err
		}
	}
	for i, step := range p {
		line(env, "[%d/%d] %s", i+1, len(p), step.Title)
		err := ctx.Err()
		if err == nil {
			err = step.Run(ctx, progress(env))
		}
		if err != nil {
			return fmt.Errorf("cannot %s: %w; repeat the command to continue", step.Title, err)
		}
	}
	return nil
}

func (p Plan) show(env *cmdutil.Env) {
	if len(p) == 0 {
		line(env, "Nothing is left to do.")
		return
	}
	line(env, "Plan:")
	for i, step := range p {
		if step.Destructive {
			line(env, "%3d. %s (cannot be undone)", i+1, step.Title)
		} else {
			line(env, "%3d. %s", i+1, step.Title)
		}
	}
}

func progress(env *cmdutil.Env) Progress {
	last := ""
	return func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); text != last {
			line(env, "      %s", text)
			last = text
		}
	}
}

func line(env *cmdutil.Env, format string, args ...any) {
	fmt.Fprintf(env.Err, format+"\n", print.OneLine(args)...)
}
