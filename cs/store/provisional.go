package store

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/meta/rules"
)

// # Provisional files
//
// Syncing the file of a new chunk or layer and its directory would cost two disk flushes each. A
// store with a journal omits both, and marks the file as provisional in the transaction or
// entry that records it (Jcreate):
//
//   - While the mark exists, the journal has every write to the file that was promised to be
//     durable. After a power cut, Open therefore creates the file again, and replays the journal.
//   - Whoever relies on a sync of the file settles it first: that syncs the directory and removes
//     the mark. Files that are synced together share the directory's sync and the transaction.
//   - The file is dirty from the beginning, so the next checkpoint settles it.
//
// Removing a mark early never hides a loss: a missing file then counts as damage.

// provisionalMarks orders the removal of marks. Otherwise a late removal could hit the mark of a
// new replica of the same chunk.
type provisionalMarks struct{ mu sync.Mutex }

func provisionalMark(id chunk.ID, layer uint32) disk.Change {
	return disk.Change{Key: idKey(kindProvisional, id), Value: binary.LittleEndian.AppendUint32(nil, layer)}
}

func withoutMark(id chunk.ID) disk.Change { return disk.Change{Key: idKey(kindProvisional, id)} }

// remove submits the removal of the marks that layers still have. It returns nil if there are none.
func (m *provisionalMarks) remove(db *committer, layers []*layer) *batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	var changes []disk.Change
	for _, l := range layers {
		if l.provisional.Load() {
			changes = append(changes, withoutMark(l.r.id))
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return db.submit(nil, changes...)
}

// abandon removes the mark of a layer that is closed for good, without waiting.
func (m *provisionalMarks) abandon(db *committer, l *layer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l.provisional.Swap(false) {
		db.submit(nil, withoutMark(l.r.id))
	}
}

// unused reports whether a new layer may have the replica's only mark. No removal of an earlier
// mark can follow then. The caller holds r.ctl.
func (m *provisionalMarks) unused(r *replica) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(r.layers, func(l *layer) bool { return l.provisional.Load() })
}

// addProvisional gives a replica an empty layer without a sync, and adds the replica to the
// activity log with the same entry. The caller holds r.ctl.
func (s *Store) addProvisional(r *replica, num uint32, why purpose) error {
	if err := s.space.take(chunk.HeaderSize, why); err != nil {
		return err
	}
	f, _, err := s.createFile(chunk.Header{ID: r.id, Layer: num, Blocks: r.blocks}, false)
	if err = diskError(err); err == nil {
		if err = s.open(r, num); err != nil {
			_ = f.Close() // it has no data
		}
	}
	if err != nil {
		s.space.give(chunk.HeaderSize)
		return err
	}
	l := s.provisionalLayer(r, num, f)
	r.insert(l)
	s.loaded(l)
	return nil
}

// provisionalLayer returns the layer for a file that was created without a sync.
func (s *Store) provisionalLayer(r *replica, num uint32, f disk.File) *layer {
	l := &layer{r: r, num: num, file: num}
	s.created(l, f, r.blocks)
	l.provisional.Store(true)
	s.markDirty(l)
	return l
}

// needsFileSync reports whether a sync of the journal leaves writes to the layer at risk.
func (l *layer) needsFileSync() bool {
	b := &l.open().bypass
	return b.pending() || l.provisional.Load() && b.writes.Load() > 0
}

// settle ends the provisional state of those layers whose sync has succeeded. outcomes has the
// result of each sync, and receives the errors.
func (s *Store) settle(layers []*layer, outcomes []error) {
	var directories []string
	for i, l := range layers {
		if outcomes[i] == nil && l.provisional.Load() {
			directories = append(directories, s.directoryOf(l.r.id))
		}
	}
	if len(directories) == 0 || s.options.LeftOut.Has(rules.Jcreate) {
		return
	}
	synced := s.directories.sync(directories)
	var ready []*layer
	for i, l := range layers {
		if outcomes[i] == nil && l.provisional.Load() {
			if outcomes[i] = s.failUnsettled(l, synced[s.directoryOf(l.r.id)]); outcomes[i] == nil {
				ready = append(ready, l)
			}
		}
	}
	b := s.marks.remove(s.db, ready)
	for i, l := range layers {
		if b != nil && outcomes[i] == nil && l.provisional.Load() {
			if outcomes[i] = s.failUnsettled(l, b.wait()); outcomes[i] == nil {
				l.provisional.Store(false)
			}
		}
	}
}

// failUnsettled makes a replica fail if a step of settling its file has failed.
func (s *Store) failUnsettled(l *layer, err error) error {
	if err == nil {
		return nil
	}
	return chunkError(l.r.id, s.fail(l.r, "sync of a new file", err))
}

// settleOne is settle for one layer, whose sync has had the result err.
func (s *Store) settleOne(l *layer, err error) error {
	if !l.provisional.Load() {
		return err
	}
	outcomes := []error{err}
	s.settle([]*layer{l}, outcomes)
	return outcomes[0]
}

// recoverProvisional makes the files durable that an earlier process has left provisional, and
// removes their marks. It must precede the replay, and the transaction that records the new boot.
func (s *Store) recoverProvisional(was *saved, db disk.StateDB, cacheLost bool) error {
	if len(was.provisional) == 0 {
		return nil
	}
	// A rotating disk can need a minute for this, which is therefore reported like a replay.
	p := &replayer{s: s, was: was, db: db, total: int64(len(was.provisional)) * chunk.HeaderSize}
	if err := p.proceed(0); err != nil {
		return err
	}
	var list []redo
	var directories []string
	var changes []disk.Change
	unrecreated := map[chunk.ID]error{} // their old files may look right, but cannot be trusted
	for _, id := range slices.SortedFunc(maps.Keys(was.provisional), compareIDs) {
		rec, num := was.replicas[id], was.provisional[id]
		changes = append(changes, withoutMark(id))
		if rec.state == removing || !slices.Contains(rec.layers, num) || rec.file(num) != num {
			continue
		}
		if h := (chunk.Header{ID: id, Layer: num, Blocks: rec.blocks}); cacheLost && s.mustRecreate(was, h) {
			if unrecreated[id] = s.recreate(h); isTemporary(unrecreated[id]) {
				return chunkError(id, unrecreated[id])
			}
		}
		list = append(list, redo{layerKey{id, num}, func(func(*journal.Record) error) error { return p.proceed(chunk.HeaderSize) }})
		directories = append(directories, s.directoryOf(id))
	}
	if err := p.all(list); err != nil {
		return err
	}
	synced := s.directories.sync(directories)
	errs := make([]error, len(list))
	for i, directory := range directories {
		if errs[i] = errors.Join(unrecreated[list[i].key.id], synced[directory]); isTemporary(errs[i]) {
			return errs[i]
		}
	}
	if err := p.markStale(list, errs); err != nil {
		return err
	}
	clear(was.provisional)
	return db.Commit(changes)
}

// mustRecreate decides about a provisional file after a power cut. A file that the replay restores
// is replaced even if it looks right, because none of its structure is known to be durable. The
// others may have the only copy of something, so they stay if they can be opened.
func (s *Store) mustRecreate(was *saved, h chunk.Header) bool {
	rec := was.replicas[h.ID]
	if rec.state == InSync && was.journal != nil {
		return true
	}
	if rec.damaged {
		return false
	}
	f, err := s.fs.Open(s.layerName(h.ID, h.Layer))
	if err == nil {
		_, err = checkHeader(f, h)
		err = errors.Join(err, f.Close())
	}
	return err != nil && !isTemporary(err)
}

func (s *Store) recreate(h chunk.Header) error {
	f, _, err := s.createFile(h, false)
	if err != nil {
		return err
	}
	return f.Close()
}
