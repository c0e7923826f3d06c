package ha

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/meta/hapb"
	"pstorage/meta/retry"
)

// statFlags say what stat and top show.
type statFlags struct {
	node    nodeFlags
	grouped bool
}

func (f *statFlags) add(cmd *cobra.Command) {
	f.node.add(cmd)
	cmd.Flags().BoolVarP(&f.grouped, "group", "g", false, "resources in groups: active, broken, and the pool of those that are on no host")
}

func shamanStatCommand(env *cmdutil.Env) *cobra.Command {
	var f statFlags
	cmd := &cobra.Command{
		Use: "stat [-g] [-n ADDRESS | -N ID]", Short: "Show the hosts that take part, and what each serves",
		Long:    "Show the hosts that take part, and what each serves. The host where this runs is marked with *, and the one that decides with M.",
		Example: "  shaman -c pcs1 stat\n  shaman -c pcs1 stat -g -N host7",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				view, err := haState(ctx, env, ha, f)
				if err != nil {
					return err
				}
				return env.Show(view, func(w io.Writer) error { return print.HATables(w, view, f.grouped) })
			})
		},
	}
	f.add(cmd)
	return cmd
}

func haState(ctx context.Context, env *cmdutil.Env, ha hapb.HAClient, f statFlags) (view views.HA, err error) {
	host, err := env.Admin().ThisHost()
	if err != nil {
		return view, err
	}
	reply, err := ha.Status(ctx, &hapb.StatusRequest{})
	if err != nil {
		return view, err
	}
	view = views.NewHA(reply, env.Cluster, host.ID)
	if !f.node.given() {
		return view, nil
	}
	view.Nodes = slices.DeleteFunc(view.Nodes, func(n views.HANode) bool { return !f.node.match(n) })
	if len(view.Nodes) == 0 {
		return view, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("no such host takes part (shaman stat shows them)"))
	}
	view.Resources = slices.DeleteFunc(view.Resources, func(r views.HAResource) bool { return r.Node != view.Nodes[0].Name })
	return view, nil
}

const (
	// topEvery is how often top looks.
	topEvery = 2 * time.Second
	// clearScreen moves the cursor to the top left, and clears what is below it.
	clearScreen = "\x1b[H\x1b[J"
)

func shamanTopCommand(env *cmdutil.Env) *cobra.Command {
	var f statFlags
	cmd := &cobra.Command{
		Use: "top [-g] [-n ADDRESS | -N ID]", Short: "Show what stat shows again and again, until ctrl-C",
		Long:    "Show what stat shows, every two seconds, until ctrl-C.",
		Example: "  shaman -c pcs1 top",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if env.JSON {
				return cmdutil.Usagef("top is for people: stat has --json")
			}
			ctx, stop := daemon.UntilSignal(cmd.Context())
			defer stop()
			for {
				var page bytes.Buffer
				err := withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
					view, err := haState(ctx, env, ha, f)
					if err != nil {
						return err
					}
					return print.HATables(print.Escaped(&page), view, f.grouped)
				})
				if err != nil {
					return err
				}
				if _, err := fmt.Fprint(print.Unescaped(env.Out), clearScreen, page.String()); err != nil {
					return err
				}
				if retry.Sleep(ctx, topEvery) != nil {
					return nil
				}
			}
		},
	}
	f.add(cmd)
	return cmd
}

func shamanInfoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info RESOURCE", Short: "Show all about a resource: its parts, and why it has moved",
		Long:    "Show all about a resource: its parts in the order in which they start, where it is, and when and why it has moved.",
		Example: "  shaman -c pcs1 info iscsi:iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				r, err := findResource(ctx, ha, args[0])
				if err != nil {
					return err
				}
				return showResource(env, r)
			})
		},
	}
}

// findResource returns a resource with its events.
func findResource(ctx context.Context, ha hapb.HAClient, name string) (*hapb.Resource, error) {
	reply, err := ha.Status(ctx, &hapb.StatusRequest{Resource: name, Events: true})
	if err != nil {
		return nil, err
	}
	if len(reply.GetResources()) != 1 {
		return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("there is no resource %s (shaman stat shows them)", name))
	}
	return reply.GetResources()[0], nil
}

// completeResources completes the names of resources.
func completeResources(env *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		_ = withHA(env, cmd, cmdutil.CompleteTime, func(ctx context.Context, ha hapb.HAClient) error {
			reply, err := ha.Status(ctx, &hapb.StatusRequest{})
			for _, r := range reply.GetResources() {
				names = append(names, r.GetName())
			}
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
