package decide

import "slices"

// withInitiators returns the candidates for a resource that its initiators reach, except those that
// miss more chunk servers than its node.
func (d *decider) withInitiators(r *Resource) []Node {
	fit, _, _ := d.candidates(r)
	missed := len(d.node(r.Node).Missed)
	return slices.DeleteFunc(fit, func(n Node) bool { return !slices.Contains(r.WantedOn, n.ID) || len(n.Missed) > missed })
}

// Strands returns the initiators that would lose their active paths if the resource moved to a
// node.
func (r *Resource) Strands(node string) []string {
	return slices.DeleteFunc(slices.Clone(r.MissingPaths[node]), func(initiator string) bool {
		return slices.Contains(r.MissingPaths[r.Node], initiator)
	})
}

// AwaitsPaths reports whether a live host of a target has yet to report its sessions.
func (r *Resource) AwaitsPaths(nodes []Node) bool {
	return r.MissingPaths != nil && slices.ContainsFunc(nodes, func(n Node) bool {
		_, known := r.MissingPaths[n.ID]
		return !known && n.Life != Dead && r.Fixed[n.ID] != nil
	})
}

// withMostPaths returns those of some nodes that strand the fewest initiators, and of these the
// ones that the most are known to reach.
func withMostPaths(nodes []Node, r *Resource) []Node {
	nodes = withFewest(nodes, func(n *Node) int { return len(r.Strands(n.ID)) })
	return withFewest(nodes, func(n *Node) int {
		if missing, known := r.MissingPaths[n.ID]; known {
			return 2 * len(missing)
		}
		return 1 // between none and one
	})
}
