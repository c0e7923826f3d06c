package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// # The internal journal
//
// A store without a journal of its own can keep a small one on its data disk while it is open
// (Options.InternalJournal). It turns the flush of many scattered writes into one sequential write.
// Since it shares the disk with the chunk files, writes bypass it when it would only double the
// work:
//
//   - Large writes bypass it.
//   - Small writes bypass it if the disk is fast and the volume rarely flushes, unless their file
//     is provisional. The flush would then also wait for its directory and a transaction.
//   - Once a write has bypassed it, all writes to that file do, until the file is synced. The next
//     flush has to sync the file anyway.
//   - No write begins to bypass it in a file that has many journaled writes which are not synced
//     yet, because the next flush would have to wait for those.
//
// These are only choices of speed. Safety rests on two rules:
//
//   - A block never bypasses the journal while that may hold a record of it (Jbypass). So the last
//     record of a block is still its present content.
//   - A flush syncs the journal, and the files with writes that have bypassed it (Jflush).
//
// The page cache has every write that the internal journal has. So if the journal fails, the store
// syncs the chunk files, drops the journal, and goes on without one.

const (
	// internalName is the directory of the internal journal in the store's directory. Part of the
	// format.
	internalName = "internal-journal"
	// InternalJournal is the usual size of an internal journal. Half of it holds 7,000 small writes.
	InternalJournal = 64 << 20
	// internalShare is how many times the size of an internal journal must be free to create one.
	internalShare = 8
	// smallWrite is the most blocks of a write that is worth journaling.
	smallWrite = 16
	// rareFlushes is the number of bytes of small writes from which one flush for all of them counts
	// as rare.
	rareFlushes = 4 << 20
)

// beginInternal gives the store an internal journal. Without space for it, the store has none.
func (s *Store) beginInternal(was *saved, db disk.StateDB) error {
	w, size := was.newJournal(""), s.options.InternalJournal
	directory := w.directory(s.dir)
	has, _ := s.fs.Allocated(directory + "/" + journal.FileName)
	_, free, err := s.space.ask()
	if err == nil && has < size && free < internalShare*size {
		err = storeapi.ErrNoSpace
	}
	if err == nil {
		err = journal.Recreate(s.fs, directory, w.id, size, w.run)
	}
	if err != nil {
		s.logger.Warn("cannot create the internal write journal; flushes will be slower", "dir", directory, "error", err)
		return nil
	}
	was.journal = w
	if err := s.openJournal(was); err != nil {
		return err
	}
	return s.beginRun(was, db)
}

// flushHabit tells whether a volume flushes rarely. Races make it inexact, which is harmless.
type flushHabit struct {
	unflushed atomic.Int64 // bytes of small writes since the last flush
	rarely    atomic.Bool  // there were many before that flush
}

// write counts a small write, and reports whether the next flush is expected to be far away.
func (h *flushHabit) write(blocks uint32) (rarely bool) {
	return h.unflushed.Load() > rareFlushes || h.unflushed.Add(int64(blocks)*chunk.BlockSize) > rareFlushes || h.rarely.Load()
}

func (h *flushHabit) flush() { h.rarely.Store(h.unflushed.Swap(0) > rareFlushes) }

// prefersBypass reports whether a change of n blocks is better made durable in the chunk file.
func (s *Store) prefersBypass(f *file, n uint32) bool {
	if s.options.Bypass != nil {
		return s.options.Bypass()
	}
	return n > smallWrite || f.habit.write(n) && s.writeback.fastDisk()
}

// bypassed tracks the writes to a layer that have bypassed the journal.
type bypassed struct {
	writes  atomic.Uint64
	durable atomic.Uint64 // so many of them were synced
	listed  atomic.Bool   // caches layer.bypassing; changes under file.mu
}

// pending reports whether one of the writes is not durable yet.
func (b *bypassed) pending() bool { return b.durable.Load() != b.writes.Load() }

// markBypassed makes the next flush sync the layer, which is marked as dirty already.
func (s *Store) markBypassed(l *layer) {
	if s.options.LeftOut.Has(rules.Jflush) {
		return
	}
	if l.open().bypass.writes.Add(1); l.open().bypass.listed.Load() {
		return
	}
	f := l.r.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.open().bypass.listed.Store(true); !l.bypassing {
		l.bypassing = true
		f.bypassed = append(f.bypassed, l)
	}
}

// takeBypassed returns the layers that a flush has to sync besides the journal.
func (f *file) takeBypassed() (pending []*layer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.bypassed {
		l.bypassing = false
		if l.open().bypass.listed.Store(false); l.needsFileSync() {
			pending = append(pending, l)
		}
	}
	f.bypassed = nil
	return pending
}

// appendInternal is appendJournal for an internal journal. It divides the change into runs of
// blocks that the journal holds, and runs of others.
//
// If the journal has failed, the change bypasses it. A replay could then undo the change, so the
// request must not be answered before the journal is retired (settled).
func (s *Store) appendInternal(l *layer, rec journal.Record, bypass bool) {
	for from := uint32(0); from < rec.Blocks; {
		n, held := s.heldRun(rec, from, bypass)
		var err error
		if held || !bypass {
			err = s.journal.Append(rec.Part(from, n))
		}
		if err != nil || bypass && !held {
			s.markBypassed(l)
		}
		from += n
	}
}

// settled returns the outcome of a request that has changed blocks, once no replay can undo that.
// The caller holds no locks.
func (s *Store) settled(outcome error) error {
	if !s.internal || !s.journal.Failed() {
		return outcome
	}
	return cmp.Or(s.retireJournal(), outcome)
}

// heldRun returns how many blocks of a change, from an index on, are handled together, and whether
// the journal holds any of them. It divides only data that are to bypass the journal. A change
// without data takes one short record, whatever its length.
func (s *Store) heldRun(rec journal.Record, from uint32, bypass bool) (n uint32, held bool) {
	if bypass && s.options.LeftOut.Has(rules.Jbypass) {
		return rec.Blocks, false
	}
	held = s.journal.Holds(rec.ID, rec.First+from)
	for n = 1; from+n < rec.Blocks; n++ {
		next := s.journal.Holds(rec.ID, rec.First+from+n)
		if next != held && bypass && rec.Sums != nil {
			break
		}
		held = held || next
	}
	return n, held
}

// withoutJournal returns the error of a request that has used the journal. If an internal journal
// has failed, the request may go on once that is retired. The caller holds no locks.
func (s *Store) withoutJournal(err error) error {
	if !s.internal || !errors.Is(err, journal.ErrIO) {
		return err
	}
	return s.retireJournal()
}

// retireJournal makes all writes durable in the chunk files, and then drops the failed internal
// journal from the database.
func (s *Store) retireJournal() error {
	if s.retired.Load() {
		return nil
	}
	k := s.checkpointer
	k.one.Lock()
	defer k.one.Unlock()
	if s.retired.Load() || k.lost != nil {
		return k.lost
	}
	err := s.syncDirty()
	if err == nil {
		err = s.db.commit(disk.Change{Key: metaKey(metaJournal)}, withoutEntries())
	}
	if err != nil {
		s.unclean.Store(true)
		k.lost = fmt.Errorf("%w: %w: %w", storeapi.ErrIO, s.journal.Err(), err)
		return k.lost
	}
	s.retired.Store(true)
	s.logger.Error("the internal write journal has failed; flushes will be slower until the next start", "error", s.journal.Err())
	if tell := s.options.OnJournalDropped; tell != nil {
		tell(s.journal.Err())
	}
	return nil
}
