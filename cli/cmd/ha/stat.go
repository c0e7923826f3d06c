package ha

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/meta/retry"
)

const (
	topInterval = 2 * time.Second
	// clearScreen moves the cursor to the top left, and clears what is below it.
	clearScreen = "\x1b[H\x1b[J"
)

// statOptions are the flags of stat and top.
type statOptions struct {
	node    admin.HANodeRef
	grouped bool
}

func (o *statOptions) flags(cmd *cobra.Command) {
	nodeFlags(cmd, &o.node)
	cmd.Flags().BoolVarP(&o.grouped, "group", "g", false, "resources in groups: active, broken, and the pool of those that are on no host")
}

func statCommand(env *cmdutil.Env) *cobra.Command {
	var o statOptions
	cmd := &cobra.Command{
		Use: "stat [-g] [-n ADDRESS | -N ID]", Short: "Show the hosts that take part, and what each serves",
		Long:    "Show the hosts that take part, and what each serves. The host where this runs is marked with *, and the one that decides with M.",
		Example: "  shaman -c pcs1 stat\n  shaman -c pcs1 stat -g -N host7",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.stat),
	}
	o.flags(cmd)
	return cmd
}

func (o *statOptions) stat(ctx context.Context, env *cmdutil.Env, _ []string) error {
	state, err := env.Admin().HAStatus(ctx, o.node)
	if err != nil {
		return err
	}
	return env.Show(state, func(w io.Writer) error { return print.HATables(w, state, o.grouped) })
}

func topCommand(env *cmdutil.Env) *cobra.Command {
	var o statOptions
	cmd := &cobra.Command{
		Use: "top [-g] [-n ADDRESS | -N ID]", Short: "Show what stat shows again and again, until ctrl-C",
		Long:    "Show what stat shows, every two seconds, until ctrl-C.",
		Example: "  shaman -c pcs1 top",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.top),
	}
	o.flags(cmd)
	return cmd
}

func (o *statOptions) top(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if env.JSON {
		return cmdutil.Usagef("top is for people: stat has --json")
	}
	running, stop := daemon.UntilSignal(ctx)
	defer stop()
	for {
		state, err := env.Admin().HAStatus(ctx, o.node)
		if err != nil {
			return err
		}
		page := bytes.NewBufferString(clearScreen)
		if err := print.HATables(print.Escaped(page), state, o.grouped); err != nil {
			return err
		}
		if _, err := page.WriteTo(print.Unescaped(env.Out)); err != nil || retry.Sleep(running, topInterval) != nil {
			return err
		}
	}
}
