package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/hapb"
	"pstorage/meta/retry"
)

// Suitable limits for the operations that move resources.
const (
	DefaultDrainWait = 5 * time.Minute
	DefaultMoveWait  = 3 * time.Minute
)

// DrainOptions control Drain.
type DrainOptions struct {
	Wait     time.Duration      // limits the wait until other nodes serve the resources; 0: no wait
	Progress func(views.HANode) // called after each poll; may be nil
}

// Drain moves all resources off a node, which gets none until Undrain. The drain continues if the
// wait ends first.
func (c *Client) Drain(ctx context.Context, node HANodeRef, o DrainOptions) (views.HANode, error) {
	view, err := c.setDrained(ctx, node, true)
	if err != nil || o.Wait <= 0 {
		return view, err
	}
	had := map[string]bool{}
	for began := time.Now(); ; {
		n, resources, err := c.haNode(ctx, HANodeRef{Name: view.ID}, true)
		if err != nil {
			return view, err
		}
		if view = views.NewHANode(n); o.Progress != nil {
			o.Progress(view)
		}
		down := firstDown(resources, n, had)
		switch late := time.Since(began) >= o.Wait; {
		case view.Resources == 0 && down == nil:
			return view, nil
		case view.Resources == 0 && (late || down.GetStatus() == hapb.Resource_BROKEN):
			return view, Errorf(Unavailable, "resource %s has left host %s, but is not served: %s; see shaman info %[1]s",
				down.GetName(), n.GetName(), cmp.Or(down.GetReason(), "it has not started"))
		case late:
			return view, Errorf(Unavailable, "host %s has %d resources left after %v: shaman stat shows why; the drain continues",
				n.GetName(), view.Resources, o.Wait)
		}
		if err := retry.Sleep(ctx, targetPollInterval); err != nil {
			return view, c.explainNamed("high availability", err)
		}
	}
}

// Undrain lets a node have resources again. Nothing moves back by itself.
func (c *Client) Undrain(ctx context.Context, node HANodeRef) (views.HANode, error) {
	return c.setDrained(ctx, node, false)
}

func (c *Client) setDrained(ctx context.Context, node HANodeRef, drained bool) (views.HANode, error) {
	name, err := c.haNodeName(ctx, node)
	if err != nil {
		return views.HANode{}, err
	}
	n, err := callHA(ctx, c, hapb.HAClient.Drain, &hapb.DrainRequest{Node: name, Undo: !drained})
	return views.NewHANode(n), err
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

// MoveResource moves a resource to the named node, or else to the best other one. Only ctx limits
// the wait until it is served there. With force it moves even if clients may get errors.
func (c *Client) MoveResource(ctx context.Context, name, node string, force bool) (views.HAResource, error) {
	conn, err := c.Conn()
	if err != nil {
		return views.HAResource{}, err
	}
	r, err := conn.HA.Move(ctx, &hapb.MoveRequest{Name: name, Node: node, Force: force})
	return views.NewHAResource(r), c.explainHA(err)
}

// EvacuateOptions control Evacuate.
type EvacuateOptions struct {
	Force    bool               // as for MoveResource
	Progress func(views.HAMove) // called after each resource; may be nil
}

// Evacuate moves the running resources of a node to others, one at a time. Unlike after Drain, the
// node may get resources again at once. If some stay, it returns the results and an error.
func (c *Client) Evacuate(ctx context.Context, node HANodeRef, o EvacuateOptions) ([]views.HAMove, error) {
	n, resources, err := c.haNode(ctx, node, false)
	if err != nil {
		return nil, err
	}
	moves, stayed := []views.HAMove{}, 0
	for _, r := range resources {
		if r.GetNode() != n.GetId() || r.GetStatus() == hapb.Resource_STOPPED || r.GetStatus() == hapb.Resource_BROKEN {
			continue
		}
		moved, err := c.MoveResource(ctx, r.GetName(), "", o.Force)
		if err != nil && ctx.Err() != nil {
			return nil, err
		}
		move := views.HAMove{Resource: r.GetName(), Node: moved.Node}
		if err != nil {
			move.Error = err.Error()
			stayed++
		}
		if moves = append(moves, move); o.Progress != nil {
			o.Progress(move)
		}
	}
	if stayed > 0 {
		return moves, Errorf(Refused, "%d of %d resources stay on host %s", stayed, len(moves), n.GetName())
	}
	return moves, nil
}
