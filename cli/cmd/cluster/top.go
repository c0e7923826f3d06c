package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/cli/top"
	"pstorage/meta/metapb"
)

// topEvents is how many of the last events top can scroll through.
const topEvents = 200

func TopCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Watch the state of the cluster",
		Long: `Show the cluster as stat does, and what changes, until q is pressed: problems with their causes and what to do, servers, clients, disks, space and events. The key ? explains the others.

When no metadata server answers, the last picture stays, with its age.`,
		Example: "  pstorage -c pcs1 top", Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if env.JSON || !env.Interactive || !env.OutIsTerminal() {
				return cmdutil.Usagef("top needs a terminal; stat shows the same once, and has --json")
			}
			meta, err := env.NewClient()
			if err != nil {
				return err
			}
			env.Quiet = true // so that nothing is written across the screen, which says so itself
			return untilEnded(cmd, func(ctx context.Context) error {
				return top.Run(ctx, env.Cluster, withHistory(env, meta, func(ctx context.Context) (views.Status, error) {
					status, err := getStatus(ctx, env, meta, topEvents)
					return print.OneLine(status), err // top draws on the terminal itself
				}))
			})
		},
	}
}

// untilEnded calls f with a context that SIGINT and SIGTERM end. It is for commands that have
// nothing to clean up, and so may end with their terminal or their reader.
func untilEnded(cmd *cobra.Command, f func(context.Context) error) error {
	ctx, stop := daemon.UntilSignal(cmd.Context())
	defer stop()
	return f(ctx)
}

// getStatus asks for what stat and top show, with so many of the last events.
func getStatus(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, events uint32) (views.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	reply, err := meta.Status(ctx, &metapb.StatusRequest{Clients: true, Events: events})
	if err != nil {
		return views.Status{}, env.Explain("stat", err)
	}
	return views.NewStatus(reply), nil
}
