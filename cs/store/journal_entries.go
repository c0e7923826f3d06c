package store

import (
	"math"
	"slices"

	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/meta/rules"
)

// # Entries in the journal
//
// A replica enters the activity log, and gets a provisional layer, through a record of the journal
// (Jentry). The write then waits for one group commit instead of a transaction:
//
//   - The record is durable before the replica's files change.
//   - The same changes are staged for the database. Every later transaction includes them, so the
//     durable state is always the database followed by the journal's newer entries. The key
//     "entries" says where those begin.
//   - A checkpoint commits the staged changes before it frees their records.
//   - Open commits the newer entries before it decides anything about a replica. The offline tools
//     apply them in memory.
//   - If the journal is lost after a crash, any replica may have had an entry and writes in it
//     (LoseJournal).

// noMoreEntries is the value of the key "entries" once a failed journal takes no records.
const noMoreEntries = math.MaxUint64

// entriesFrom records that the database has all entries below a record's number.
func entriesFrom(seq uint64) disk.Change {
	return disk.Change{Key: metaKey(metaEntries), Value: encodeUint64(seq)}
}

func withoutEntries() disk.Change { return disk.Change{Key: metaKey(metaEntries)} }

// open adds the replica to the activity log, durably, if it is not there. With a number other than
// 0, it also records that provisional layer; the caller then holds r.ctl, and has created the file.
// The caller does not hold r.mu.
func (s *Store) open(r *replica, layer uint32) error {
	a := &r.log
	a.mu.Lock()
	for b := a.adding; b != nil; b = a.adding {
		a.mu.Unlock()
		if err := b.wait(); err != nil {
			return err
		}
		a.mu.Lock()
	}
	if !a.open.Load() {
		a.entries.Add(1)
	} else if layer == 0 {
		a.mu.Unlock()
		return nil
	}
	b := &batch{done: make(chan struct{})}
	a.adding = b
	a.mu.Unlock()

	b.err = entryLog{s}.add(r, layer)
	a.added(b)
	return b.err
}

// added publishes the outcome of an entry, unless the replica was removed meanwhile.
func (a *activity) added(b *batch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer close(b.done)
	if a.adding != b {
		return
	}
	if a.adding = nil; b.err == nil {
		a.open.Store(true)
		a.unused.Store(false)
	}
}

// removed is called after the transaction that has removed the replica, and with it any entry.
func (a *activity) removed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.adding = nil
	a.open.Store(false)
}

// entryLog writes and recovers the entries of a store.
type entryLog struct{ s *Store }

// add makes a replica's entry durable, with a provisional layer unless num is 0. It uses a
// transaction if the journal is missing, full or failing.
func (g entryLog) add(r *replica, num uint32) error {
	s := g.s
	changes := []disk.Change{{Key: idKey(kindActivity, r.id), Value: []byte{byte(Sound)}}}
	if r.log.unused.Load() {
		changes = append(changes, newMark(r.id, false))
	}
	if num != 0 {
		rec := r.record()
		rec.layers = withLayer(rec.layers, num)
		changes = append(changes, disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}, provisionalMark(r.id, num))
	}
	stage := func(e journal.Entry) { s.db.stage(append(changes, entriesFrom(e.Seq+1))...) }
	switch {
	case !s.journaling() || s.unclean.Load() || s.closed.Load() || !s.journal.AppendEntry(r.id, num, stage):
		return s.db.commit(changes...)
	case s.journal.Sync() != nil:
		return s.db.commitStaged()
	}
	return nil
}

// mayLackEntries reports whether the journal may have entries that the database lacks.
func (w *saved) mayLackEntries() bool {
	return w.journal != nil && w.entries != 0 && w.entries != noMoreEntries
}

// applyEntries applies the journal's newer entries, and returns the changes that make them durable.
// With an error, those are the entries before the damage.
func (w *saved) applyEntries(j *journal.Journal, progress func() error) (changes []disk.Change, err error) {
	all, err := j.Entries(w.entries, progress)
	if len(all) == 0 {
		return nil, err
	}
	for _, e := range all {
		w.entries = max(w.entries, e.Seq+1)
		changes = append(changes, w.applyEntry(e)...)
	}
	return append(changes, entriesFrom(w.entries)), err
}

// applyEntry keeps the cause for which a replica is unverified already, as after Renounce.
func (w *saved) applyEntry(e journal.Entry) []disk.Change {
	rec, here := w.replicas[e.ID]
	if !here || rec.state == removing {
		return nil
	}
	cause := w.activity[e.ID]
	w.activity[e.ID] = cause
	delete(w.unused, e.ID)
	changes := []disk.Change{{Key: idKey(kindActivity, e.ID), Value: []byte{byte(cause)}}, newMark(e.ID, false)}
	if e.Layer == 0 || slices.Contains(rec.layers, e.Layer) || slices.Contains(rec.fileNums(), e.Layer) || len(rec.layers) >= maxLayers {
		return changes
	}
	rec.layers = withLayer(rec.layers, e.Layer)
	w.replicas[e.ID], w.provisional[e.ID] = rec, e.Layer
	return append(changes, disk.Change{Key: idKey(kindReplica, e.ID), Value: rec.encode()}, provisionalMark(e.ID, e.Layer))
}

// recover commits the entries that only the journal has.
func (g entryLog) recover(was *saved, db disk.StateDB) error {
	s := g.s
	if !was.mayLackEntries() || s.options.LeftOut.Has(rules.Jentry) {
		return nil
	}
	p := &replayer{s: s, total: s.journal.Stats().Size}
	changes, err := was.applyEntries(s.journal, func() error { return p.proceed(0) })
	if err != nil {
		return unusable(err)
	}
	if len(changes) == 0 {
		return nil
	}
	return db.Commit(changes)
}

// readEntries is applyEntries for a store that is not in use.
func (w *saved) readEntries(fsys disk.FS, dir string) ([]disk.Change, error) {
	if !w.mayLackEntries() {
		return nil, nil
	}
	j, err := journal.Open(fsys, w.journal.directory(dir), w.journal.id, w.journal.run, journal.Options{})
	if err != nil {
		return nil, err
	}
	defer j.Close()
	return w.applyEntries(j, func() error { return nil })
}
