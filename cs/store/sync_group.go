package store

import (
	"cmp"
	"slices"

	"pstorage/cs/storeapi"
)

var _ storeapi.GroupSyncer = (*Store)(nil)

// SyncJournal implements storeapi.GroupSyncer.
func (s *Store) SyncJournal(writes []storeapi.Written) {
	if s.syncJournal() != nil {
		return
	}
	for i := range writes {
		w := &writes[i]
		if r, err := s.admit(w.ID, w.Access); w.Err == nil && err == nil && r.mu.TryRLock() {
			l, err := s.layerToSync(r, w)
			r.mu.RUnlock()
			w.Durable = l == nil && err == nil
		}
	}
}

// SyncGroup implements storeapi.GroupSyncer. It syncs the journal and each file at most once.
func (s *Store) SyncGroup(writes []storeapi.Written) {
	journalErr := s.withoutJournal(s.syncJournal())
	targets := make([]*layer, len(writes))
	var files []*layer
	for i := range writes {
		w := &writes[i]
		r, err := s.admit(w.ID, w.Access)
		if w.Err = cmp.Or(w.Err, chunkError(w.ID, journalErr), err); w.Err != nil {
			continue
		}
		r.mu.RLock()
		targets[i], w.Err = s.layerToSync(r, w)
		r.mu.RUnlock()
		if targets[i] != nil && !slices.Contains(files, targets[i]) {
			files = append(files, targets[i])
		}
	}
	if len(files) == 0 {
		return
	}
	outcomes := s.syncEach(files, parallelSyncs, func() {})
	for i, l := range targets {
		if l != nil {
			writes[i].Err = outcomes[slices.Index(files, l)]
		}
	}
}

// layerToSync returns the layer of a write, or nil if the journal covers it. It fails if the
// replica has failed or was replaced since the write. The caller holds r.mu.
//
// A write during a pull that has ended since is not in the journal, but the replica is synced
// before it becomes a member.
func (s *Store) layerToSync(r *replica, w *storeapi.Written) (*layer, error) {
	r.file.habit.flush()
	l := r.layer(w.Access.Layer)
	covered := l != nil && s.journaled(r) && !l.needsFileSync()
	switch err := r.check(w.Access, useWrite); {
	case err != nil:
		return nil, chunkError(w.ID, err)
	case l == nil || r.failed.Load():
		return nil, chunkError(w.ID, storeapi.ErrIO)
	case covered:
		return nil, nil
	}
	return l, nil
}
