package ha

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/meta/hapb"
	"pstorage/meta/retry"
)

// drainTime is how long drain waits by default.
const drainTime = 5 * time.Minute

func shamanDrainCommand(env *cmdutil.Env) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "drain [NODE]", Short: "Move everything away from a host, for maintenance",
		Long: `Move all resources away from this host, or from NODE, and wait until other hosts serve them.
The host gets no resources until undrain. Clients notice a pause of less than a second.`,
		Example: "  shaman -c pcs1 drain\n  shaman -c pcs1 drain host7",
		Args:    cmdutil.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, env.Timeout+wait, func(ctx context.Context, ha hapb.HAClient) error { return drain(ctx, env, ha, args, wait) })
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", drainTime, "how long to wait until nothing is left; 0: not at all")
	return cmd
}

func drain(ctx context.Context, env *cmdutil.Env, ha hapb.HAClient, args []string, wait time.Duration) error {
	which, err := namedNode(ctx, env, ha, nodeFlags{id: strings.Join(args, "")})
	if err != nil {
		return err
	}
	node, err := ha.Drain(ctx, &hapb.DrainRequest{Node: which})
	if err != nil {
		return err
	}
	if wait > 0 {
		if node, err = AwaitDrained(ctx, ha, node, wait); err != nil {
			return err
		}
	}
	if node.GetResources() > 0 {
		return showNode(env, node, "is being drained")
	}
	return showNode(env, node, "is drained")
}

// AwaitDrained waits until a node has no resources, and other nodes serve those that it had.
func AwaitDrained(ctx context.Context, ha hapb.HAClient, node *hapb.Node, wait time.Duration) (*hapb.Node, error) {
	had := map[string]bool{}
	for began := time.Now(); ; {
		reply, err := ha.Status(ctx, &hapb.StatusRequest{Events: true})
		if err != nil {
			return nil, err
		}
		if node, err = nodeIn(reply, node.GetId()); err != nil {
			return nil, err
		}
		down := firstDown(reply.GetResources(), node, had)
		switch late := time.Since(began) >= wait; {
		case node.GetResources() == 0 && down == nil:
			return node, nil
		case node.GetResources() == 0 && (late || down.GetStatus() == hapb.Resource_BROKEN):
			return nil, cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("resource %s has left host %s, but is not served: %s; see shaman info %[1]s",
				down.GetName(), node.GetName(), cmp.Or(down.GetReason(), "it has not started")))
		case late:
			return nil, cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("host %s has %d resources left after %v: shaman stat shows why; the drain continues", node.GetName(), node.GetResources(), wait))
		}
		if err := retry.Sleep(ctx, cmdutil.TargetPoll); err != nil {
			return nil, err
		}
	}
}

// firstDown returns a resource that has left a node and is not served; nil: there is none. had
// collects the node's resources, since they may move more than once.
func firstDown(all []*hapb.Resource, node *hapb.Node, had map[string]bool) (down *hapb.Resource) {
	for _, r := range all {
		if r.GetNode() == node.GetId() || cameFrom(r) == node.GetName() {
			had[r.GetName()] = true
		}
		settled := r.GetStatus() == hapb.Resource_ACTIVE || r.GetStatus() == hapb.Resource_STOPPED
		if down == nil && had[r.GetName()] && r.GetNode() != node.GetId() && !settled {
			down = r
		}
	}
	return down
}

// cameFrom returns the name of the node that had a resource last; empty: none.
func cameFrom(r *hapb.Resource) string {
	for _, e := range slices.Backward(r.GetEvents()) {
		if e.GetFrom() != e.GetTo() {
			return e.GetFrom()
		}
	}
	return ""
}
