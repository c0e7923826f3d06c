package merge

// Postpone begins no merge in a file until resume is called, so that the caller can read the layer
// of a deleted snapshot. A merge that is under way may still take that layer, and reads of it fail
// then.
func (e *Engine) Postpone(file uint64) (resume func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.postponed[file]++
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.postponed[file]--; e.postponed[file] == 0 {
			delete(e.postponed, file)
		}
		e.Kick()
	}
}
