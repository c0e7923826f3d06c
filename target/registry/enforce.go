package registry

// enforced returns, for each target that is registered on this node, the revision whose removed
// initiators and LUNs can no longer write. It leaves out the targets for which that is not so yet.
// Only the goroutine that follows the registry calls it, so the server has seen each description.
func (a *Agent) enforced() map[string]uint64 {
	revisions := map[string]uint64{}
	var running []*description
	a.mu.Lock()
	for name, revision := range a.registered {
		switch e := a.served[name]; {
		case e == nil: // it can only be started with this revision or a later one
			revisions[name] = revision
		case !e.ending:
			running = append(running, e.description)
		}
	}
	a.mu.Unlock()
	for _, d := range running {
		if a.serverOf(d.info.Name).Enforced(&d.info) {
			revisions[d.info.Name] = d.revision
		}
	}
	return revisions
}
