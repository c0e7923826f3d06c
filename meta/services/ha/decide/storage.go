package decide

import "slices"

// withBetterStorage returns the candidates that may end a resource's stall, and of those the ones
// that reach the most chunk servers. Each reaches more than the owner, so the resource cannot move
// back while the fault stays the same.
func (d *decider) withBetterStorage(r *Resource) (best []Node) {
	fit, _, _ := d.candidates(r)
	owner, most := d.node(r.Node), 1
	for _, n := range connected(fit, r) {
		switch gain := d.gain(r, owner, &n); {
		case gain > most:
			best, most = []Node{n}, gain
		case gain == most:
			best = append(best, n)
		}
	}
	return best
}

// gain returns how many more chunk servers a node reaches than the owner, at least. It is zero if
// the resource waits for none of them.
func (d *decider) gain(r *Resource, owner, n *Node) int {
	helps := func(server string) bool {
		return slices.Contains(n.Reached, server) && (len(r.Awaited) == 0 || slices.Contains(r.Awaited, server))
	}
	if !slices.ContainsFunc(owner.Missed, helps) {
		return 0
	}
	return len(n.Reached) - (d.Probed - len(owner.Missed))
}
