package cli

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/cli/top"
	"pstorage/meta/metapb"
)

// topEvents is how many of the last events top can scroll through.
const topEvents = 200

func (a *app) topCommand() *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Watch the state of the cluster",
		Long: `Show the cluster as stat does, and what changes, until q is pressed: problems with their causes and what to do, servers, clients, disks, space and events. The key ? explains the others.

When no metadata server answers, the last picture stays, with its age.`,
		Example: "  pstorage -c pcs1 top", Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.json || !a.interactive || !a.outIsTerminal() {
				return usagef("top needs a terminal; stat shows the same once, and has --json")
			}
			meta, err := a.newClient()
			if err != nil {
				return err
			}
			defer meta.Close()
			a.silence.Store("no metadata server answers") // so that nothing is written across the screen, which says so itself
			return untilEnded(cmd, func(ctx context.Context) error {
				return top.Run(ctx, a.cluster, a.withHistory(meta, func(ctx context.Context) (views.Status, error) {
					status, err := a.status(ctx, meta, topEvents)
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

// status asks for what stat and top show, with so many of the last events.
func (a *app) status(ctx context.Context, meta metapb.MetaClient, events uint32) (views.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	reply, err := meta.Status(ctx, &metapb.StatusRequest{Clients: true, Events: events})
	if err != nil {
		return views.Status{}, a.explain("stat", err)
	}
	return views.NewStatus(reply), nil
}
