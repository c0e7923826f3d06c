package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/hapb"
)

// JoinHAOptions describe this host as a node.
type JoinHAOptions struct {
	Roles    []string // kinds of resources that it takes; none: all
	Priority int32    // higher ones are chosen first; below zero: only if there is no other node
	// PinTargets keeps the host's current iSCSI targets on it until UnpinTargets. It is refused if
	// the host has joined before.
	PinTargets bool
}

// JoinHA adds this host to high availability, or changes its roles and priority.
func (c *Client) JoinHA(ctx context.Context, o JoinHAOptions) (view views.HANode, err error) {
	host, err := c.ThisHost()
	if err != nil {
		return view, err
	}
	if o.Roles, err = parseHARoles(o.Roles); err != nil {
		return view, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout) // an unreachable cluster is waited for once
	defer cancel()
	if o.PinTargets {
		if _, _, err := c.haNode(ctx, HANodeRef{}, false); err == nil {
			return view, Errorf(Refused, "this host has already joined, and -r applies only to the first join; to pin a "+
				"resource to this host, run \"shaman set RESOURCE --nodes %s\"", host.Shown)
		}
	}
	view, err = c.joinHA(ctx, &hapb.JoinRequest{HostId: host.ID, Name: host.Shown, Roles: o.Roles, Priority: o.Priority, Boot: host.Boot})
	if err != nil || !o.PinTargets {
		return view, err
	}
	node, targets, err := c.ownTargetResources(ctx)
	for _, r := range targets {
		r.Nodes = []string{node.GetName()}
		if _, err := c.putResource(ctx, r, false); err != nil {
			return view, err
		}
	}
	return view, err
}

func (c *Client) joinHA(ctx context.Context, request *hapb.JoinRequest) (views.HANode, error) {
	node, err := callHA(ctx, c, hapb.HAClient.Join, request)
	return views.NewHANode(node), err
}

// ownTargetResources returns this host's node, and its iSCSI targets.
func (c *Client) ownTargetResources(ctx context.Context) (*hapb.Node, []*hapb.Resource, error) {
	node, all, err := c.haNode(ctx, HANodeRef{}, false)
	return node, slices.DeleteFunc(all, func(r *hapb.Resource) bool {
		return !strings.HasPrefix(r.GetName(), "iscsi:") || r.GetNode() != node.GetId()
	}), err
}

// UnpinTargets lets the iSCSI targets that are pinned to this host fail over, and returns the
// names of their resources. A dry run changes nothing.
func (c *Client) UnpinTargets(ctx context.Context, dryRun bool) ([]string, error) {
	names := []string{}
	node, targets, err := c.ownTargetResources(ctx)
	for _, r := range targets {
		if len(r.Nodes) != 1 || r.Nodes[0] != node.GetName() && r.Nodes[0] != node.GetId() {
			continue
		}
		if names = append(names, r.GetName()); dryRun {
			continue
		}
		r.Nodes = nil
		if _, err := c.putResource(ctx, r, false); err != nil {
			return nil, err
		}
	}
	return names, err
}

// LeaveHA removes a node from high availability, and returns the name or ID that selected it.
// Without force it is refused while the node has resources.
func (c *Client) LeaveHA(ctx context.Context, node HANodeRef, force bool) (string, error) {
	name, err := c.haNodeName(ctx, node)
	if err != nil {
		return "", err
	}
	_, err = callHA(ctx, c, hapb.HAClient.Leave, &hapb.LeaveRequest{Node: name, Force: force})
	return name, err
}

// SetHARoles replaces the roles of a node. Its current resources stay on it.
func (c *Client) SetHARoles(ctx context.Context, node HANodeRef, roles []string) (view views.HANode, err error) {
	if roles, err = parseHARoles(roles); err != nil {
		return view, err
	}
	n, _, err := c.haNode(ctx, node, false)
	if err != nil {
		return view, err
	}
	return c.joinHA(ctx, &hapb.JoinRequest{HostId: n.GetId(), Name: n.GetName(), Roles: roles, Priority: n.GetPriority()})
}

// parseHARoles splits comma-separated roles. AnyRole alone means none.
func parseHARoles(lists []string) (roles []string, err error) {
	for _, list := range lists {
		for role := range strings.SplitSeq(list, ",") {
			if role = strings.TrimSpace(role); role == "" || strings.ContainsAny(role, " \t") {
				return nil, Errorf(Invalid, "invalid role list %q: use comma-separated single words, such as iscsi,nbd", list)
			}
			roles = append(roles, role)
		}
	}
	if len(roles) == 1 && roles[0] == AnyRole {
		return nil, nil
	}
	return roles, nil
}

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
		case !n.GetDrained():
			return view, Errorf(Refused, "the drain of host %s was canceled", n.GetName())
		case view.Resources == 0 && down == nil:
			return view, nil
		case view.Resources == 0 && (late || down.GetStatus() == hapb.Resource_BROKEN):
			return view, errNotServed(down, n)
		case late:
			return view, Errorf(Unavailable, "host %s still has %s after %v; the drain continues, and \"shaman stat\" shows its progress",
				n.GetName(), english.Count(view.Resources, "resource"), o.Wait)
		}
		if err := retry.Sleep(ctx, targetPollInterval); err != nil {
			return view, c.explainNamed("high availability", err)
		}
	}
}

func errNotServed(r *hapb.Resource, drained *hapb.Node) error {
	return Errorf(Unavailable, "resource %s left host %s but is not running: %s; see \"shaman info %[1]s\"",
		r.GetName(), drained.GetName(), cmp.Or(r.GetReason(), "it has not started"))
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
	warnOfMoves(c, n.GetWarnings())
	return views.NewHANode(n), err
}

func warnOfMoves(c *Client, warnings []string) {
	for _, warning := range warnings {
		c.notify(Warning, "%s", views.Printable(warning))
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

// MoveResource moves a resource to the named node, or else to the best other one. Only ctx limits
// the wait until it is served there. With force it moves even if clients may get errors.
func (c *Client) MoveResource(ctx context.Context, name, node string, force bool) (views.HAResource, error) {
	conn, err := c.Conn()
	if err != nil {
		return views.HAResource{}, err
	}
	r, err := conn.HA.Move(ctx, &hapb.MoveRequest{Name: name, Node: node, Force: force})
	warnOfMoves(c, r.GetWarnings())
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
		return moves, Errorf(Refused, "%d of %d resources could not be moved off host %s", stayed, len(moves), n.GetName())
	}
	return moves, nil
}
