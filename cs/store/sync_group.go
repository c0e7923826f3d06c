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
			l, err := s.uncovered(r, w)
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
		if w.Err = cmp.Or(w.Err, chunkError(w.ID, journalErr)); w.Err != nil {
			continue
		}
		if targets[i], w.Err = s.layerToSync(w); targets[i] != nil && !slices.Contains(files, targets[i]) {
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
// replica has failed or was replaced since the write.
func (s *Store) layerToSync(w *storeapi.Written) (*layer, error) {
	r, err := s.admit(w.ID, w.Access)
	if err != nil {
		return nil, err
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return s.uncovered(r, w)
}

// uncovered is layerToSync for a caller that holds r.mu.
func (s *Store) uncovered(r *replica, w *storeapi.Written) (*layer, error) {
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
