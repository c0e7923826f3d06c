package store

import (
	"slices"
	"sync/atomic"

	"pstorage/cs/chunk"
)

// pair returns the lowest two files that belong to one layer, or a discarded file and nil. The only
// file of a layer needs no merge, whatever its number (R11belong).
func (r *replica) pair() (lower, upper *layer) {
	gone := r.file.goneLayers()
	for i, l := range r.layers {
		if gone.Ends(l.num) {
			return l, nil
		}
		if above := r.layers[i+1:]; len(above) > 0 && above[0].num <= gone.Next(l.num) {
			return l, above[0]
		}
	}
	return nil, nil
}

// inherited returns the only file of a layer, if that has the number of a layer that is gone and
// may be renumbered. A rebuild tracks its progress by number. The caller holds r.mu.
func (r *replica) inherited(num uint32) *layer {
	files := r.part(num, r.file.goneLayers().Below(num))
	if len(files) != 1 || files[0].num == num || r.verifiable() != nil {
		return nil
	}
	return files[0]
}

// unsyncedGone returns the layers that are gone and not durable. Once a merge is confirmed, the
// leader no longer lists them as unflushed, and a torn block would count as damage (R11durable).
func (r *replica) unsyncedGone() []*layer {
	gone := r.file.goneLayers()
	return slices.DeleteFunc(r.dirtyLayers(), func(l *layer) bool { return !gone.Has(l.num) })
}

// mergeState says whether a replica delays the confirmation of a merge.
type mergeState uint8

const (
	mergeDone    mergeState = iota
	mergeReady              // Merge has work to do
	mergeWaiting            // the replica must be cleared or rebuilt first
	mergeIgnored            // it is no member, but may become one again
)

func (r *replica) mergeState() mergeState {
	unsynced := len(r.unsyncedGone()) > 0
	r.mu.RLock()
	defer r.mu.RUnlock()
	gone := r.file.goneLayers()
	switch lower, _ := r.pair(); {
	case r.old == 0 && !slices.ContainsFunc(r.layers, func(l *layer) bool { return gone.Has(l.num) }):
		return mergeDone
	case r.state != InSync && r.state != Syncing || r.failed.Load():
		return mergeIgnored
	case r.verifiable() != nil:
		return mergeWaiting
	case lower != nil || r.old != 0 || unsynced:
		return mergeReady
	}
	return mergeDone
}

// mergeSurvey remembers that a file has nothing to merge, so that its replicas are not examined
// again until their layers change.
type mergeSurvey struct {
	changes atomic.Uint64
	done    atomic.Uint64 // one more than changes was before a survey that found nothing
}

// invalidate is called after a layer is gone, or a replica has got one.
func (m *mergeSurvey) invalidate() { m.changes.Add(1) }

// Unmerged implements Engine.
func (s *Store) Unmerged(file uint64) (ready []chunk.ID, waiting int) {
	for _, f := range s.withGone(file) {
		survey, done := f.merges.changes.Load()+1, true
		if f.merges.done.Load() == survey {
			continue
		}
		for _, r := range f.all() {
			state := r.mergeState()
			switch done = done && state == mergeDone; state {
			case mergeReady:
				ready = append(ready, r.id)
			case mergeWaiting:
				waiting++
			}
		}
		if done {
			f.merges.done.Store(survey)
		}
	}
	slices.SortFunc(ready, compareIDs)
	return ready, waiting
}

// withGone returns the file, or all files for number 0, if they have layers that are gone.
func (s *Store) withGone(id uint64) (some []*file) {
	s.filesMu.RLock()
	defer s.filesMu.RUnlock()
	for _, f := range s.files {
		if (id == 0 || id == f.id) && f.gone.Load() != nil {
			some = append(some, f)
		}
	}
	return some
}
