package sessions

import "pstorage/meta/fsm"

// ComparesContent reports whether the server keeps rule R23. An older one takes equal checksums for
// equal data when it merges layers or resyncs a stale replica, and serves no digests.
func (s *Session) ComparesContent() bool { return s.folder.register.ComparesContent }

// MayMerge reports whether the layers of deleted snapshots may be merged now. All servers have to
// wait for the last old one, which would merge by itself after pulling from a merged replica.
func (r *Registry) MayMerge() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		if !s.ComparesContent() {
			return false
		}
	}
	return true
}

// MayHaveDiverged reports whether replicas written by an old version are still to be compared.
func MayHaveDiverged(state State) (may bool) {
	err := state.View(func(v *fsm.View) error {
		may = !v.KnowsScrubs() || v.ScrubState().Uncompared
		return nil
	})
	return may || err != nil
}
