package store

import (
	"slices"

	"pstorage/cs/disk"
)

// finish moves the last blocks while no request can use the replica, and joins the two layers. If
// too many blocks were written meanwhile, it returns false.
func (f *merging) finish() (done bool, err error) {
	if err := f.sync(f.upper); err != nil { // most of the data, while clients use the replica
		return false, err
	}
	f.r.ctl.Lock()
	defer f.r.ctl.Unlock()
	f.lower.sync.running.Lock()
	defer f.lower.sync.running.Unlock()
	f.upper.sync.running.Lock()
	defer f.upper.sync.running.Unlock()
	if err := f.lockReady(); err != nil {
		return false, err
	}
	defer f.r.mu.Unlock()
	f.alone = true
	defer func() { f.alone = false }()
	todo, _ := f.todo()
	if len(todo) > f.s.mergeLast {
		return false, nil
	}
	if len(todo) > 0 {
		if err := f.round(todo); err != nil {
			return false, err
		}
		if todo, _ = f.todo(); len(todo) > 0 {
			return false, nil // the disk was full for a moment
		}
	}
	if err := f.sync(f.into()); err != nil { // with all blocks that hide those of the lower layer
		return false, err
	}
	return true, f.commit(f.upper.num)
}

// lockReady takes r.mu exclusively, with both layers ready.
func (f *merging) lockReady() error {
	for {
		f.r.mu.Lock()
		err := f.current()
		if err == nil && ready([]*layer{f.lower, f.upper}) {
			return nil
		}
		f.r.mu.Unlock()
		if err == nil {
			err = f.load()
		}
		if err != nil {
			return err
		}
	}
}

// commit gives the target the number num, durably, and closes the other layer. That layer's file
// can be deleted once it is recorded as unneeded. With noLayer, the lower layer is discarded. The
// caller holds r.ctl, the layers' sync.running, and r.mu exclusively, and has made all blocks
// durable in the target.
func (f *merging) commit(num uint32) error {
	r := f.r
	gone := []*layer{f.lower}
	if f.down && f.upper != nil {
		gone = append(gone, f.upper)
	}
	rec := r.record()
	rec.layers, rec.files = nil, nil
	var layers []*layer
	for _, l := range r.layers {
		if slices.Contains(gone, l) {
			continue
		}
		layers = append(layers, l)
	}
	if f.down {
		layers = append(layers, &layer{r: r, num: num, file: f.lower.file})
		slices.SortFunc(layers, func(a, b *layer) int { return int(int64(a.num) - int64(b.num)) })
	}
	for _, l := range layers {
		rec.layers = append(rec.layers, l.num)
		rec.name(l.num, l.file)
	}
	switch {
	case num == noLayer:
		rec.old = f.lower.file
	case f.upper != nil:
		rec.old = f.from().file
	}
	if err := f.s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		if f.down && f.upper != nil { // the database may have the change nevertheless: then the next start would delete the upper layer's file, with all later writes
			return f.s.fail(r, "layer merge", err)
		}
		return err
	}
	for _, l := range gone {
		l.dirty.Store(false)
	}
	if err := f.s.forget(gone); err != nil {
		f.s.logger.Warn("cannot close a file", "chunk", r.id.String(), "error", err)
	}
	r.layers, r.old = layers, rec.old
	return nil
}

// removeOldOf deletes the file that a replica does not need any more after a merge.
func (s *Store) removeOldOf(r *replica) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if r.old == 0 || r.state == 0 || r.state == removing {
		return nil
	}
	if err := s.dropFiles(r.id, []uint32{r.old}); err != nil {
		return diskError(err)
	}
	rec := r.record()
	rec.old = 0
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	return nil
}

// removeOld deletes the files that merges have left which a crash interrupted.
func (s *Store) removeOld() {
	for r := range s.replicas() {
		if r.old == 0 {
			continue
		}
		if err := s.removeOldOf(r); err != nil {
			s.logger.Warn("cannot delete the file of a merged layer", "chunk", r.id.String(), "error", err)
		}
	}
}
