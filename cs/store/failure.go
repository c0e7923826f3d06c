package store

import (
	"fmt"
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/internal/openfiles"
	"pstorage/internal/retry"
)

// reporter records and reports bad replicas. It has its own goroutine, so that the requests that
// find them need not wait for the database.
type reporter struct {
	mu    sync.Mutex
	queue []report
	kick  chan struct{} // capacity 1
	quit  chan struct{}
	done  chan struct{}
}

type report struct {
	r       *replica // nil: the whole store
	removed uint32   // of r
	what    string
	corrupt bool
}

func newReporter() *reporter {
	return &reporter{kick: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{})}
}

func (a *reporter) add(t report) {
	a.mu.Lock()
	a.queue = append(a.queue, t)
	a.mu.Unlock()
	retry.Wake(a.kick)
}

// run handles reports until quit is closed, and then those that are left.
func (a *reporter) run(serve func(report)) {
	defer close(a.done)
	for {
		quit := false
		select {
		case <-a.kick:
		case <-a.quit:
			quit = true
		}
		a.mu.Lock()
		queue := a.queue
		a.queue = nil
		a.mu.Unlock()
		for _, t := range queue {
			serve(t)
		}
		if quit {
			return
		}
	}
}

func (a *reporter) close() {
	close(a.quit)
	<-a.done
}

// fail marks a replica that lost written data. It refuses all requests from now on, and is never
// trusted again (R8). fail returns the error for the caller.
func (s *Store) fail(r *replica, what string, cause error) error {
	r.unrewritable.Store(true)
	return s.failed(r, what, cause)
}

// failSync is fail after a sync of the layer has failed. known: its table was in memory before, so
// the layer can be rewritten.
func (s *Store) failSync(l *layer, known bool, cause error) error {
	l.markUnsynced(known)
	return s.failed(l.r, "sync", cause)
}

// failWrite is fail after a write to the layer's file has failed. The table in memory still has the
// checksums of all acknowledged data, so the layer can be rewritten. The caller holds r.mu.
func (l *layer) failWrite(s *Store, what string, cause error) error {
	l.markUnsynced(l.table != nil)
	return s.failed(l.r, what, cause)
}

func (l *layer) markUnsynced(known bool) {
	if known {
		l.unsynced.Store(true)
	} else {
		l.r.unrewritable.Store(true)
	}
}

func (s *Store) failed(r *replica, what string, cause error) error {
	if !r.failed.Swap(true) {
		r.file.failed.Add(1)
		r.reported.Store(true)
		// recorded in any case, even if the replica was reported before
		s.reporter.add(report{r: r, removed: r.removed.Load(), what: fmt.Sprintf("%s: %v", what, cause)})
	}
	return fmt.Errorf("%w: %s: %w", storeapi.ErrIO, what, cause)
}

// reportBad reports a replica with bad parts. The replica goes on serving, since its good blocks
// may be the last copies.
func (s *Store) reportBad(r *replica, what string, corrupt bool) {
	if !r.reported.Swap(true) {
		s.reporter.add(report{r: r, removed: r.removed.Load(), what: what, corrupt: corrupt})
	}
}

// reportUnreadable reports a replica whose file could not be opened or read, unless the process
// merely ran out of file descriptors.
func (s *Store) reportUnreadable(r *replica, err error) {
	if openfiles.Exhausted(err) {
		s.logger.Warn("cannot open a chunk file", "chunk", r.id.String(), "error", err, "advice", openfiles.Advice)
		return
	}
	s.reportBad(r, err.Error(), isFileDamage(err))
}

// corrupt reports a block that does not match its sum and returns the error for the caller.
func (s *Store) corrupt(r *replica, layer, block uint32) error {
	s.reportBad(r, fmt.Sprintf("checksum mismatch in layer %d, block %d", layer, block), true)
	return storeapi.ErrCorrupt{Block: block}
}

func (s *Store) handleReport(t report) {
	id := chunk.ID{}
	if t.r != nil {
		id = t.r.id
		if err := s.recordFailure(t.r); err != nil {
			s.unclean.Store(true)
			s.logger.Error("cannot record the replica failure", "chunk", id.String(), "error", err)
		}
	}
	s.logger.Error("replica failed", "chunk", id.String(), "reason", t.what, "corrupt", t.corrupt)
	if t.r != nil && t.r.removed.Load() != t.removed {
		return // the chunk has another replica here by now
	}
	if s.options.OnBadReplica != nil {
		s.options.OnBadReplica(id, t.what, t.corrupt)
	}
}

// recordFailure records that a replica must not be the base of a rebuild, and marks a failed one as
// stale.
func (s *Store) recordFailure(r *replica) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if r.state == 0 || r.state == removing || !r.failed.Load() && !r.reported.Load() {
		return nil // it was removed, or recreated meanwhile
	}
	if !r.damaged || r.state != Stale && r.failed.Load() {
		rec := r.record()
		rec.damaged = true
		if r.failed.Load() && r.state != Stale {
			r.stateBefore, rec.state = r.state, Stale
		}
		if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
			return err
		}
		r.set(rec)
	}
	if r.demoted { // no client counts on the replica, so flushes need not fail because of it
		r.clearFailed()
	}
	return nil
}

// resetFailure clears the marks of failure of a replica that is durably stale, or removed. The
// caller holds r.ctl.
func (r *replica) resetFailure() {
	r.clearFailed()
	r.reported.Store(false)
}

// clearFailed lets the replica take requests again. The caller holds r.ctl.
func (r *replica) clearFailed() {
	for _, l := range r.layers {
		l.unsynced.Store(false)
		if o := l.opened.Load(); o != nil {
			o.salvaged.Store(nil)
			o.leftovers.Store(nil)
		}
	}
	r.unrewritable.Store(false)
	r.lastCopy.Store(false)
	if r.failed.Swap(false) {
		r.file.failed.Add(-1)
	}
}
