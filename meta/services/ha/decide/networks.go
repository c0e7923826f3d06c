package decide

import (
	"net/netip"
	"slices"
)

// withInitiators returns the candidates for a resource that its initiators reach, except those that
// miss more chunk servers than its node.
func (d *decider) withInitiators(r *Resource) []Node {
	fit, _, _ := d.candidates(r)
	missed := len(d.node(r.Node).Missed)
	return slices.DeleteFunc(fit, func(n Node) bool { return !slices.Contains(r.WantedOn, n.ID) || len(n.Missed) > missed })
}

// cutOffFrom returns an address of the resource under which clients cannot reach the node. It is
// not valid if there is none.
func (n *Node) cutOffFrom(r *Resource) netip.Addr {
	works := func(ip netip.Addr) bool { return within(n.Networks, ip) && !within(n.Isolated, ip) }
	for _, ip := range r.Addresses {
		if !works(ip) {
			return ip
		}
	}
	fixed := r.Fixed[n.ID] // one active path is enough
	if len(fixed) > 0 && !slices.ContainsFunc(fixed, works) && !slices.ContainsFunc(fixed, netip.Addr.IsLoopback) {
		return fixed[0]
	}
	return netip.Addr{}
}

func within(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// connected returns those of some nodes that clients of a resource can reach.
func connected(nodes []Node, r *Resource) []Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.cutOffFrom(r).IsValid() })
}

// isReachable reports whether clients can reach a resource where it is.
func (d *decider) isReachable(r *Resource) bool {
	n := d.node(r.Node)
	return n != nil && n.Life == Alive && !n.cutOffFrom(r).IsValid()
}
