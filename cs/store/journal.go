package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
	"pstorage/internal/retry"
)

// checkpointInterval is how long records stay in a journal that is less than half full.
const checkpointInterval = 30 * time.Second

// checkpointer frees space in the journal. It has a goroutine; other goroutines may call checkpoint
// too.
type checkpointer struct {
	one  sync.Mutex    // one checkpoint at a time
	lost error         // why a failed internal journal could not be retired; guarded by one
	kick chan struct{} // capacity 1: half of the journal is in use
	quit chan struct{}

	flagsDue atomic.Bool // a lazy sync has left a layer dirty

	synced  chan struct{} // capacity 1: the journal was synced (journal_confirm.go)
	running sync.WaitGroup

	salvager salvager
}

func newCheckpointer() *checkpointer {
	return &checkpointer{kick: make(chan struct{}, 1), quit: make(chan struct{}), synced: make(chan struct{}, 1)}
}

func (k *checkpointer) wanted() {
	retry.Wake(k.kick)
}

func (s *Store) checkpointLoop() {
	retry.Every(s.checkpointer.quit, checkpointInterval, s.checkpointer.kick, func() {
		if s.journal.Err() == nil && (s.checkpointer.flagsDue.Swap(false) || s.journal.Stats().Used > 0 || s.journaledPressure() >= writebackAt) {
			if err := s.checkpoint(); err != nil && s.journal.Err() == nil {
				s.journal.Refuse(err) // no space can be freed any more
			}
			s.checkpointAgain()
		}
		if s.internal && s.journal.Err() != nil {
			_ = s.retireJournal() // requests try again, and get the error
		}
	})
}

// checkpointAgain replaces the requests that came during a checkpoint by one if another checkpoint
// is still needed. Writers that wait for space repeat theirs.
func (s *Store) checkpointAgain() {
	select {
	case <-s.checkpointer.kick:
	default:
	}
	if st := s.journal.Stats(); st.Used >= st.Size/3 || s.journaledPressure() >= writebackAt {
		s.checkpointer.wanted()
	}
}

// checkpoint syncs the chunk files and frees the journal's space.
func (s *Store) checkpoint() error {
	s.checkpointer.one.Lock()
	defer s.checkpointer.one.Unlock()
	if s.retired.Load() { // flushes take the dirty layers now
		return nil
	}
	to := s.journal.Seal() // before takeDirty: a record is appended after its layer was marked dirty
	defer s.journal.Proceeds(0, 0)
	if err := s.syncDirty(); err != nil {
		return err
	}
	if err := s.db.commitStaged(); err != nil {
		return err
	}
	s.checkpointer.salvager.mu.Lock()
	defer s.checkpointer.salvager.mu.Unlock()
	return s.journal.Free(to)
}

// syncDirty syncs all files that were written since the last call. If the sync of a replica fails,
// it is enough that the failure is recorded and its records are salvaged. The caller holds
// checkpointer.one.
func (s *Store) syncDirty() error {
	dirty := s.takeDirty()
	progress := beginProgress(s.journal, len(dirty))
	s.writeback.progress.Store(progress)
	errs := s.syncInBackground(dirty, progress.file)
	s.writeback.progress.Store(nil)
	var failed []*layer
	for i, err := range errs {
		if err != nil { // the replica has failed, and may have been dropped meanwhile
			failed, errs[i] = append(failed, dirty[i]), s.recordFailure(dirty[i].r)
		}
	}
	s.checkpointer.salvager.beforeFree(s, failed)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("write journal checkpoint failed: %w", err)
	}
	return nil
}

// takeDirty returns the layers that were written since the last call.
func (s *Store) takeDirty() (dirty []*layer) {
	s.filesMu.RLock()
	defer s.filesMu.RUnlock()
	for _, f := range s.files {
		dirty = append(dirty, f.takeDirty()...)
	}
	return dirty
}

// journaled tells whether changes of the replica's blocks go to the journal. While a replica is
// still being pulled they do not, because the journal could not restore it anyway. The caller holds
// r.mu.
func (s *Store) journaled(r *replica) bool { return s.journaling() && !r.pulling() }

// journaling reports whether the store has a journal in use.
func (s *Store) journaling() bool { return s.journal != nil && !s.retired.Load() }

// pulling reports whether a replica that takes writes is incomplete. The caller holds r.mu.
func (r *replica) pulling() bool {
	return r.state != InSync && (r.rebuild == nil || !r.rebuild.complete)
}

// reserve waits until the journal has space for n bytes. The caller must not hold locks, and
// returns the space by release.
func (s *Store) reserve(n int64) (int64, error) {
	if !s.journaling() {
		return 0, nil
	}
	if err := s.journal.Reserve(n); err != nil {
		return 0, s.withoutJournal(journalError(err))
	}
	return n, nil
}

func (s *Store) release(n int64) {
	if n > 0 {
		s.journal.Release(n)
	}
}

// roomForCodes returns the space in the journal that blocks with these codes take.
func roomForCodes(codes []uint32) (n int64) {
	for len(codes) > 0 {
		run := runLength(codes)
		if n += journal.RoomForCode; chunk.HasData(codes[0]) {
			n += journal.RoomFor(run)
		}
		codes = codes[run:]
	}
	return n
}

// logChange accounts for a change that was stored in the chunk file, and appends it to the journal
// as far as necessary. direct says that its data are not in the page cache. The caller holds r.mu,
// and has marked the layer as dirty.
func (s *Store) logChange(l *layer, rec journal.Record, direct bool) error {
	return s.appendJournal(l, rec, s.account(l, rec.First, rec.Blocks, rec.Sums != nil && !direct))
}

// appendJournal appends a change or, with bypass, only the part that must not bypass the journal.
func (s *Store) appendJournal(l *layer, rec journal.Record, bypass bool) error {
	switch {
	case rec.Sums != nil && l.open().deferred.overlaps(rec.First, rec.Blocks):
		return s.journalDeferred(l, rec)
	case s.journaled(l.r):
		return s.appendRecord(l, rec, bypass)
	}
	return nil
}

// appendRecord is appendJournal for a replica whose changes go to the journal.
func (s *Store) appendRecord(l *layer, rec journal.Record, bypass bool) error {
	r := l.r
	rec.ID, rec.Layer = r.id, l.num
	if s.internal {
		s.appendInternal(l, rec, bypass)
		return nil
	}
	if !r.inJournal.Load() {
		r.inJournal.Store(true)
	}
	if err := s.journal.Append(rec); err != nil {
		return s.fail(r, "write journal", err)
	}
	return nil
}

// syncJournal makes all records durable that were appended before the call.
func (s *Store) syncJournal() error {
	if !s.journaling() {
		return nil
	}
	return journalError(s.journal.Sync())
}

// syncWrite makes a write durable that was just stored.
func (s *Store) syncWrite(l *layer, journaled bool) error {
	if !journaled {
		return s.syncLayer(l)
	}
	if err := s.withoutJournal(s.syncJournal()); err != nil {
		return err
	}
	if l.needsFileSync() {
		return s.syncLayer(l)
	}
	if l.r.failed.Load() {
		return storeapi.ErrIO
	}
	return nil
}

func journalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, journal.ErrSize):
		return fmt.Errorf("%w: %w", storeapi.ErrInvalid, err)
	case errors.Is(err, journal.ErrClosed):
		return storeapi.ErrClosed
	}
	return fmt.Errorf("%w: %w", storeapi.ErrIO, err)
}

// journalFailed marks every replica as failed that may have writes in the journal only (R8). Its
// caller may hold a replica's mu.
func (s *Store) journalFailed(err error) {
	if s.internal {
		s.checkpointer.wanted() // which retires it
		return
	}
	s.unclean.Store(true)
	s.reporter.add(report{what: err.Error()})
	if s.db != nil && !s.closed.Load() { // so that the loss of this journal leaves the clean replicas alone
		s.db.submit(nil, entriesFrom(noMoreEntries))
	}
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.RLock()
		for _, r := range sh.m {
			if r.inJournal.Load() && r.log.open.Load() {
				_ = s.fail(r, "write journal", err)
			}
		}
		sh.mu.RUnlock()
	}
}

// nextRecord returns the number of the next record; 0 without a journal.
func (s *Store) nextRecord() uint64 {
	if s.journal == nil {
		return 0
	}
	return s.journal.Head().Seq
}

// stopJournal ends the goroutines that work on the journal.
func (s *Store) stopJournal() {
	if s.journal != nil {
		close(s.checkpointer.quit)
		s.checkpointer.running.Wait()
	}
}

// closeJournal closes the journal and, if all files are durable, empties it first.
func (s *Store) closeJournal() error {
	if s.journal == nil {
		return nil
	}
	var err error
	if !s.unclean.Load() && !s.internal { // that one is dropped as a whole
		head := s.journal.Head()
		if err = s.db.commitStaged(); err == nil {
			err = s.journal.Free(head)
		}
		if err != nil {
			s.unclean.Store(true)
		}
	}
	return errors.Join(err, s.journal.Close())
}

// JournalStats returns the counters of the journal, which may be an internal one. It returns false
// if there is none.
func (s *Store) JournalStats() (journal.Stats, bool) {
	if !s.journaling() {
		return journal.Stats{}, false
	}
	return s.journal.Stats(), true
}

// JournalDir returns the directory of the write journal; empty if the store has none, or an
// internal one.
func (s *Store) JournalDir() string {
	if s.journal == nil || s.internal {
		return ""
	}
	return s.journal.Dir()
}
