package decide

import (
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// reportLifetime is for how long a node's last heartbeat vouches for its networks. If a node has
// crashed, its only peer reports isolation before that node's lease ends.
const reportLifetime = 1500 * time.Millisecond

// lacks returns the addresses of a resource under which clients cannot reach the node.
func (n *Node) lacks(r *Resource) []netip.Addr {
	works := func(ip netip.Addr) bool { return within(n.Networks, ip) && !within(n.Isolated, ip) }
	fixed := r.Fixed[n.ID] // one active path is enough
	if len(fixed) > 0 && !slices.ContainsFunc(fixed, works) && !slices.ContainsFunc(fixed, netip.Addr.IsLoopback) {
		return fixed[:1]
	}
	return slices.DeleteFunc(slices.Clone(r.Addresses), works)
}

// isCutOff reports whether no client of a resource can reach the node.
func (n *Node) isCutOff(r *Resource) bool { return len(n.lacks(r)) >= max(len(r.Addresses), 1) }

// CanStart reports whether the node has the links that it needs to start a resource.
func (n *Node) CanStart(r *Resource) bool {
	hasLink := func(ip netip.Addr) bool { return within(n.Networks, ip) }
	return len(r.Addresses) == 0 || slices.ContainsFunc(r.Addresses, hasLink)
}

func within(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// networkObstacle says why a node's networks are not good enough for a resource; empty: they are.
// A resource that works gives up none of its networks. For any other, one is better than none.
func (d *decider) networkObstacle(n *Node, r *Resource) string {
	lost := n.lacks(r)
	switch {
	case !n.CanStart(r):
		lost = slices.DeleteFunc(lost, func(ip netip.Addr) bool { return within(n.Networks, ip) })
	case !d.isReachable(r):
		return ""
	case n.isCutOff(r):
	case r.Failure != "" || r.Stalled || r.Broken:
		return ""
	default:
		already := d.node(r.Node).lacks(r)
		lost = slices.DeleteFunc(lost, func(ip netip.Addr) bool { return slices.Contains(already, ip) })
	}
	switch {
	case len(lost) == 0:
		return ""
	case r.Fixed == nil && !within(n.Networks, lost[0]):
		return fmt.Sprintf("has no working interface in the network of %s", lost[0])
	}
	return fmt.Sprintf("is cut off from the network of %s", lost[0])
}

// withBetterNetwork returns the candidates that have more of a resource's networks than its node,
// so it cannot move back while the fault stays the same. If it still serves some clients, they must
// be as good in all other respects.
func (d *decider) withBetterNetwork(r *Resource) []Node {
	owner := d.node(r.Node)
	lacking := len(owner.lacks(r))
	if lacking == 0 || owner.Changing {
		return nil
	}
	fit, failed, _ := d.candidates(r)
	noBetter := func(n Node) bool { return n.Changing || n.Silent >= reportLifetime || len(n.lacks(r)) >= lacking }
	switch fit = slices.DeleteFunc(fit, noBetter); {
	case !owner.isCutOff(r):
		return slices.DeleteFunc(stable(fit), func(n Node) bool { return !d.mayMove(r) || len(n.Missed) > len(owner.Missed) })
	case len(fit) == 0:
		return slices.DeleteFunc(failed, noBetter)
	}
	return fit
}

// connected returns those of some nodes that some clients of a resource can reach.
func connected(nodes []Node, r *Resource) []Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.isCutOff(r) })
}

// isReachable reports whether some clients can reach a resource where it is.
func (d *decider) isReachable(r *Resource) bool {
	n := d.node(r.Node)
	return n != nil && n.Life == Alive && !n.isCutOff(r)
}
