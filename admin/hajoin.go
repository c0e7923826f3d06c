package admin

import (
	"context"
	"slices"
	"strings"

	"pstorage/admin/views"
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
			return view, Errorf(Refused, "this host takes part already, and -r is for the first time: "+
				"to keep one resource here, run shaman set RESOURCE --nodes %s", host.Shown)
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
				return nil, Errorf(Invalid, "%q is not ROLE,...: a role is one word, such as iscsi, nbd, or one of your own", list)
			}
			roles = append(roles, role)
		}
	}
	if len(roles) == 1 && roles[0] == AnyRole {
		return nil, nil
	}
	return roles, nil
}
