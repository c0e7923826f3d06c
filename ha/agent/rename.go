package agent

import (
	"slices"

	"pstorage/meta/hapb"
)

// inherit gives a new order the runner of the resource that it continues under another name, if
// there is one. That happens when a second iSCSI target gets the address of a first. The first
// target's clients must not notice, and the new resource must not be reported as stopped while the
// old one still holds the address. The caller holds Agent.mu.
func (a *Agent) inherit(order *hapb.Order, named map[string]*hapb.Order) {
	resource := order.GetResource()
	parts := resource.GetParts()
	if a.runners[resource.GetName()] != nil || len(parts) == 0 || parts[0].GetTargetsAt() == "" {
		return
	}
	for name, r := range a.runners {
		if named[name] == nil && r.has(parts[0].GetTargetsAt()) {
			delete(a.runners, name)
			r.name = resource.GetName()
			a.runners[r.name] = r
			return
		}
	}
}

// has reports whether the resource has an address, or was last ordered to. The caller holds
// Agent.mu.
func (r *runner) has(address string) bool {
	is := func(p *hapb.Part) bool { return p.GetAddress() == address }
	return slices.ContainsFunc(r.order.GetResource().GetParts(), is) || slices.ContainsFunc(r.parts, func(p *part) bool { return is(p.is) })
}

// widen lets a running part continue as the part at the same position of an order, if it can. The
// part is started again, without being stopped.
func (r *runner) widen(i int, want *hapb.Part) bool {
	p := r.parts[i]
	w, ok := p.Part.(Widener)
	if !ok || r.outdated || !w.Widen(want) {
		return false
	}
	parts := slices.Clone(r.parts)
	parts[i] = &part{Part: p.Part, is: want, touched: p.touched}
	r.setParts(parts)
	r.started = min(r.started, i)
	return true
}
