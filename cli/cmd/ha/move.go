package ha

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/hapb"
)

// moveTime is how long move-to waits by default.
const moveTime = 3 * time.Minute

func shamanMoveToCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "move-to RESOURCE [NODE]", Short: "Move a resource to another host",
		Long:    "Move a resource to NODE, or to the best other host. It is prepared there while it is still served here; clients notice a pause of less than a second.",
		Example: "  shaman -c pcs1 move-to iscsi:iqn.2014-04.com.pstorage:test1 host2\n  shaman -c pcs1 move-to nfs",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmdutil.Usagef("RESOURCE is missing")
			}
			return cmdutil.AtMost(2)(nil, args)
		},
		ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, wait, func(ctx context.Context, ha hapb.HAClient) error {
				r, err := ha.Move(ctx, &hapb.MoveRequest{Name: args[0], Node: strings.Join(args[1:], ""), Force: force})
				if err != nil {
					return err
				}
				view := views.NewHAResource(r)
				if env.JSON {
					return print.JSON(env.Out, view)
				}
				env.Say("%s is on host %s", view.Name, view.Node)
				return nil
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although its host cannot end the requests of clients in time; they may get errors")
	cmd.Flags().DurationVar(&wait, "wait", moveTime, "how long to wait for it")
	return cmd
}

func shamanMoveFromCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "move-from [NODE]", Short: "Move all resources of a host to others, once",
		Long: `Move all resources that this host has, or NODE, to the best other hosts, one after the other. Unlike after drain, it may have something again at once. What is broken or stopped
stays.`,
		Example: "  shaman -c pcs1 move-from\n  shaman -c pcs1 move-from host7",
		Args:    cmdutil.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, wait, func(ctx context.Context, ha hapb.HAClient) error {
				which, err := namedNode(ctx, env, ha, nodeFlags{id: strings.Join(args, "")})
				if err != nil {
					return err
				}
				node, err := findNode(ctx, ha, which)
				if err != nil {
					return err
				}
				return moveFrom(ctx, env, ha, node, force)
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although the host cannot end the requests of clients in time; they may get errors")
	cmd.Flags().DurationVar(&wait, "wait", drainTime, "how long to wait for all of them")
	return cmd
}

// moved is what became of a resource that was to leave its host.
type moved struct {
	Resource string `json:"resource"`
	Node     string `json:"node,omitempty"`  // where it is now; empty: it has stayed
	Error    string `json:"error,omitempty"` // why
}

func moveFrom(ctx context.Context, env *cmdutil.Env, ha hapb.HAClient, node *hapb.Node, force bool) error {
	reply, err := ha.Status(ctx, &hapb.StatusRequest{})
	if err != nil {
		return err
	}
	all, stayed := []moved{}, 0
	for _, r := range reply.GetResources() {
		if r.GetNode() != node.GetId() || r.GetStatus() == hapb.Resource_STOPPED || r.GetStatus() == hapb.Resource_BROKEN {
			continue
		}
		one := moved{Resource: r.GetName()}
		now, err := ha.Move(ctx, &hapb.MoveRequest{Name: r.GetName(), Force: force})
		if ctx.Err() != nil {
			return err
		}
		if err == nil {
			one.Node = cmp.Or(now.GetNodeName(), now.GetNode())
			env.Say("%s is on host %s", one.Resource, one.Node)
		} else {
			one.Error = status.Convert(err).Message()
			stayed++
			fmt.Fprintf(env.Err, "%s: %s\n", one.Resource, one.Error)
		}
		all = append(all, one)
	}
	if env.JSON {
		if err := print.JSON(env.Out, all); err != nil {
			return err
		}
	}
	if stayed > 0 {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%d of %d resources stay on host %s", stayed, len(all), node.GetName()))
	}
	return nil
}
