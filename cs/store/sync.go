package store

import (
	"cmp"
	"errors"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/internal/fanout"
	"pstorage/meta/rules"
)

// parallelSyncs bounds the syncs of files that a store runs at once, apart from syncMany.
const parallelSyncs = 8

// syncLayer makes all writes durable that the layer got before the call. The caller holds no locks.
func (s *Store) syncLayer(l *layer) error { return s.settleOne(l, s.syncUnsettled(l)) }

// syncUnsettled is syncLayer for a caller that settles the layer afterwards.
func (s *Store) syncUnsettled(l *layer) error {
	return l.sync.do(func() error { return s.syncRun(l, syncMode{}) })
}

// syncMode has the options for the sync of a layer that no request waits for.
type syncMode struct {
	stepwise bool // see writeback_steps.go
	lazy     bool // new flags of the header wait for the next sync (table_guard.go)
}

// syncRun syncs a layer as one of the parallelSyncs.
func (s *Store) syncRun(l *layer, mode syncMode) error {
	s.syncs <- struct{}{}
	defer func() { <-s.syncs }()
	var steps []uint32
	if mode.stepwise {
		steps = l.open().backlog.steps()
	}
	return s.covering(l, func(l *layer) error { return s.syncPinned(l, steps, mode.lazy) })
}

// covering calls a function that syncs the layer, and accounts for the writes that this covers.
func (s *Store) covering(l *layer, sync func(*layer) error) error {
	o := l.open() // once: the file may be closed and opened again meanwhile
	defer s.writeback.release(o.backlog.take())
	bypassed := o.bypass.writes.Load() // before dirty is cleared: they set it before they are counted
	err := sync(l)
	if err == nil {
		o.bypass.durable.Store(bypassed)
	}
	return err
}

// syncPinned syncs the layer without holding the replica's lock meanwhile. It first writes back the
// steps, if there are any.
func (s *Store) syncPinned(l *layer, steps []uint32, lazy bool) error {
	l.r.mu.RLock()
	if l.r.failed.Load() {
		l.r.mu.RUnlock()
		return chunkError(l.r.id, storeapi.ErrIO)
	}
	l.pins.Add(1) // before dirty is cleared, so that dirtyLayers sees one or the other
	defer l.pins.Add(-1)
	f, known := l.f, l.table != nil
	if f == nil || !l.dirty.Swap(false) { // only clean files are closed
		l.r.mu.RUnlock()
		return nil
	}
	if len(steps) > 0 {
		f = &stepwiseFile{File: f, header: l.header(), steps: steps, turn: s.writeback.stepping, progress: s.writeback.progress.Load()}
	}
	l.r.mu.RUnlock()
	var later func()
	if lazy {
		later = func() {
			s.markDirty(l)
			s.checkpointer.flagsDue.Store(true)
		}
	}
	return chunkError(l.r.id, s.syncFile(l, f, later, func(err error) error { return s.failSync(l, known, err) }))
}

// syncFile syncs the file of a layer, and calls fail if that fails. If several goroutines sync the
// same open file, the kernel reports a failed write to only one of them. So they take turns, and
// after a failure, a later caller does not trust a sync without an error. later is that of
// guard.sync.
func (s *Store) syncFile(l *layer, f disk.File, later func(), fail func(error) error) error {
	o := l.open()
	o.syncing.Lock()
	defer o.syncing.Unlock()
	if l.r.failed.Load() {
		s.markDirty(l) // perhaps another layer has failed, and this one still has to be synced
		return storeapi.ErrIO
	}
	o.overwrites.beginSync()
	err := l.syncWithSums(f, later)
	if s.options.LeftOut.Has(rules.R8) && err != nil {
		err = l.syncWithSums(f, later)
	}
	if err != nil {
		return fail(err)
	}
	o.overwrites.endSync()
	return nil
}

// syncLocked is syncLayer for a caller that holds the replica's mu exclusively. No other sync may
// be in progress.
func (s *Store) syncLocked(l *layer) error { return s.settleOne(l, s.covering(l, s.syncAlone)) }

func (s *Store) syncAlone(l *layer) error {
	if l.r.failed.Load() {
		return chunkError(l.r.id, storeapi.ErrIO)
	}
	if l.f == nil || !l.dirty.Swap(false) {
		return nil
	}
	if err := l.syncWithSums(l.f, nil); err != nil {
		return chunkError(l.r.id, s.failSync(l, l.table != nil, err))
	}
	l.open().overwrites.reset()
	return nil
}

// syncLayers syncs several layers in parallel and returns the first error.
func (s *Store) syncLayers(layers []*layer) error {
	return cmp.Or(s.syncEach(layers, parallelSyncs, func() {})...)
}

// syncEach syncs layers, at most width at once, and returns their results. It calls progress after
// each sync of a file.
func (s *Store) syncEach(layers []*layer, width int, progress func()) []error {
	return s.syncEachBy(s.syncUnsettled, layers, width, progress)
}

// syncMany is syncEach with a width of manySyncs. It leaves all parallelSyncs to requests.
func (s *Store) syncMany(layers []*layer, progress func()) []error {
	atOnce := func(l *layer) error { return s.syncPinned(l, nil, false) }
	sync := func(l *layer) error { return l.sync.do(func() error { return s.covering(l, atOnce) }) }
	return s.syncEachBy(sync, layers, manySyncs, progress)
}

func (s *Store) syncEachBy(sync func(*layer) error, layers []*layer, width int, progress func()) []error {
	outcomes := make([]error, len(layers))
	_ = fanout.Run(len(layers), width, func(i int) error {
		outcomes[i] = sync(layers[i])
		progress()
		return nil
	})
	s.settle(layers, outcomes)
	return outcomes
}

// syncPromised is syncLayers for data that the caller will report as durable. It syncs the journal
// too. Otherwise a replay could replace a newer block by an older one whose record is durable.
func (s *Store) syncPromised(layers []*layer) error {
	if err := s.syncJournal(); err != nil {
		return err
	}
	return s.syncLayers(layers)
}

// parallel calls f for 0 to n-1, several at once, and returns the first error in that order.
func parallel(n int, f func(i int) error) error { return fanout.Run(n, parallelSyncs, f) }

// fenced returns the file if epoch is the file's epoch.
func (s *Store) fenced(id, epoch uint64) (*file, error) {
	if s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	f := s.file(id, false)
	if f == nil {
		return nil, storeapi.ErrStaleEpoch{}
	}
	if have := f.epoch.Load(); have != epoch && !f.left.Has(rules.R5fence) {
		return nil, storeapi.ErrStaleEpoch{Have: have}
	}
	return f, nil
}

// Flush implements Engine.
func (s *Store) Flush(file, epoch uint64) error {
	f, err := s.fenced(file, epoch)
	if err != nil {
		return err
	}
	return f.flush.do(func() error { return s.flushFile(f) })
}

func (s *Store) flushFile(f *file) error {
	f.habit.flush()
	var err error
	if s.journaling() {
		if err = s.withoutJournal(s.syncJournal()); err == nil {
			err = s.syncLayers(f.takeBypassed())
		}
	} else {
		err = s.syncLayers(f.takeDirty())
	}
	if err == nil {
		err = f.unverified()
	}
	if err != nil && !errors.Is(err, storeapi.ErrFlushedUnverified) || f.failed.Load() == 0 {
		return err
	}
	// The acknowledged writes of a failed replica are not durable here, so every flush fails, not only
	// the first (R8, R9).
	for _, r := range f.all() {
		if r.failed.Load() {
			return chunkError(r.id, storeapi.ErrIO)
		}
	}
	return err
}

// takeDirty returns the layers that were written since the last call.
func (f *file) takeDirty() []*layer {
	f.mu.Lock()
	defer f.mu.Unlock()
	dirty := f.dirty
	f.dirty = nil
	for _, l := range dirty {
		l.listed = false
	}
	return dirty
}

// MarkClean implements Engine.
func (s *Store) MarkClean(file, epoch uint64, chunks []storeapi.ChunkVersion) error {
	f, err := s.fenced(file, epoch)
	if err != nil {
		return err
	}
	cleaned := make([]*replica, len(chunks))
	var layers []*layer
	for i, c := range chunks {
		r := s.lookup(chunk.ID{File: f.id, Index: c.Index})
		switch {
		case r == nil:
		case r.awaitsVerification(): // it stays in the log, so the holder has to ask again
			err = chunkError(r.id, storeapi.ErrUnverified)
		case r.beginClean(epoch, c.Version):
			cleaned[i] = r
			layers = append(layers, r.dirtyLayers()...)
		}
	}
	if err := s.syncPromised(layers); err != nil {
		return err
	}
	var leaving []*batch
	for i, r := range cleaned {
		if r == nil {
			continue
		}
		if b := s.endClean(r, epoch, chunks[i].Version); b != nil {
			leaving = append(leaving, b)
		}
	}
	for _, b := range leaving {
		if e := b.wait(); err == nil {
			err = e
		}
	}
	return err
}

// beginClean tells whether the replica may leave the activity log. From now on, touched shows new
// writes.
func (r *replica) beginClean(epoch, version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	ok := r.log.open.Load() && r.mayBeClean(epoch, version)
	r.log.touched.Store(false)
	return ok
}

func (r *replica) mayBeClean(epoch, version uint64) bool {
	return r.state == InSync && r.check(storeapi.Access{Epoch: epoch, Version: version}, useWrite) == nil
}

// dirtyLayers returns the layers with data that are not durable. That includes layers whose sync is
// in progress, for which syncLayer then waits, and those that are not settled yet.
func (r *replica) dirtyLayers() []*layer {
	r.mu.RLock()
	defer r.mu.RUnlock()
	var dirty []*layer
	for _, l := range r.layers {
		if l.dirty.Load() || l.pins.Load() > 0 || l.dirty.Load() || l.provisional.Load() { // a lazy sync sets dirty before it unpins
			dirty = append(dirty, l)
		}
	}
	return dirty
}

// endClean removes a clean replica from the activity log. If there was a write since beginClean, it
// returns nil, and the replica stays there. The mirror in memory changes before the database. So a
// write that comes now adds the replica to the log again, by a change that comes after this one.
func (s *Store) endClean(r *replica, epoch, version uint64) *batch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mayBeClean(epoch, version) || r.log.touched.Load() {
		return nil
	}
	return s.leaveLog(r)
}

// leaveLog does nothing if a layer is dirty or being added. The caller holds r.mu exclusively.
func (s *Store) leaveLog(r *replica) *batch {
	for _, l := range r.layers {
		if l.dirty.Load() {
			return nil
		}
	}
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	if r.log.adding != nil || !r.log.open.Swap(false) {
		return nil
	}
	r.log.ambiguous.reset(false)
	return s.db.submit(nil, disk.Change{Key: idKey(kindActivity, r.id)})
}

// touch notes that a write begins. The caller holds r.mu. Most calls only read, so that concurrent
// writes do not contend for the cache line.
func (a *activity) touch() {
	if !a.touched.Load() {
		a.touched.Store(true)
	}
	if a.quiet.Load() != 0 {
		a.quiet.Store(0)
	}
}
