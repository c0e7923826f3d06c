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
	"pstorage/internal/retry"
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
	cmd.Flags().BoolVarP(&o.grouped, "group", "g", false, "group resources into active, broken and unassigned (pool)")
}

func statCommand(env *cmdutil.Env) *cobra.Command {
	var o statOptions
	cmd := &cobra.Command{
		Use: "stat [-g] [-n ADDRESS | -N ID]", Aliases: []string{"status"}, Short: "Show member hosts and their resources",
		Long: "Show the member hosts and the resources on each. An asterisk (*) marks this host, and M marks the\n" +
			"host of the leader, which makes the failover decisions.",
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
		Use: "top [-g] [-n ADDRESS | -N ID]", Short: "Show member hosts and their resources continuously",
		Long:    "Refresh the output of \"stat\" every two seconds until you press Ctrl-C.",
		Example: "  shaman -c pcs1 top",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.top),
	}
	o.flags(cmd)
	return cmd
}

func (o *statOptions) top(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if env.JSON {
		return cmdutil.Usagef("top does not support --json; use \"stat --json\"")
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
