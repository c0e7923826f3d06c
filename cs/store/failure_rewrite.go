package store

import (
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// rewrite repairs a replica whose syncs or writes have failed (R8), if it is the last one of its
// chunk. Other replicas are dropped and rebuilt.
//
// Repeating the sync would not help: the kernel has forgotten the pages that it failed to write, so
// the second sync would succeed without them. But the store has the checksums of all blocks in
// memory, and the kernel usually still has the data. So the store writes the layers concerned again
// as a whole, and syncs them. A block that is wrong by now is taken from the journal's records
// (failure_salvage.go). Without one, it is left alone, and does not match its checksum.
//
// If this fails, the store tries it once more when it is closed, because no other process knows the
// checksums.
func (s *Store) rewrite(r *replica) error {
	var unsalvaged error
	if r.failed.Load() && s.journal != nil && !s.closed.Load() { // Close only repeats an attempt
		unsalvaged = s.checkpointer.salvager.beforeRewrite(s, r)
	}
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if !r.failed.Load() {
		return nil
	}
	r.lastCopy.Store(true)
	if unsalvaged != nil {
		return fmt.Errorf("%w: %w", storeapi.ErrIO, unsalvaged)
	}
	for _, l := range r.layers {
		_ = s.syncLayer(l) // it fails, but waits for a sync in progress, which may fail as well
	}
	r.mu.Lock() // waits for writes in progress; no new ones begin
	was := r.state
	r.mu.Unlock()
	if was == Stale {
		was = r.stateBefore
	}
	if r.unrewritable.Load() || r.demoted || was != InSync {
		return storeapi.ErrIO
	}
	for _, l := range r.layers {
		if err := s.settleOne(l, s.resync(l)); err != nil {
			return fmt.Errorf("%w: cannot rewrite layer %d: %w", storeapi.ErrIO, l.num, err)
		}
		l.open().overwrites.reset()
	}
	rec := r.record()
	rec.state, rec.damaged = InSync, true // damaged until all of it was verified
	rec.since = s.nextRecord()            // the journal may lack writes from while it failed
	if err := s.db.commit(disk.Change{Key: idKey(kindReplica, r.id), Value: rec.encode()}); err != nil {
		return err
	}
	r.set(rec)
	r.clearFailed()
	s.logger.Warn("data rewritten after a failed write or sync", "chunk", r.id.String())
	return nil
}

// resync makes a layer durable. A failed flush may have left out some layers, which no later flush
// would sync. The lock keeps the cache from dropping the table.
func (s *Store) resync(l *layer) error {
	l.r.mu.RLock()
	defer l.r.mu.RUnlock()
	dirty := l.dirty.Swap(false)
	if l.unsynced.Load() {
		if err := l.rewrite(); err != nil {
			return err
		}
		return l.punchNoted(s)
	}
	if !dirty {
		return nil
	}
	err := l.syncWithSums(l.f, nil)
	if err != nil {
		err = s.failSync(l, l.table != nil, err)
	}
	return err
}

// leftover is a range in which a failed change may have left data without codes. It is an element
// of a list that is not changed once it is published.
type leftover struct {
	first, n uint32
	next     *leftover
}

// noteLeftovers has n blocks of a failed replica punched by its rewrite, as far as they have no
// data then. The caller holds r.mu.
func (l *layer) noteLeftovers(first, n uint32) {
	list, e := &l.open().leftovers, &leftover{first: first, n: n}
	for e.next = list.Load(); !list.CompareAndSwap(e.next, e); {
		e.next = list.Load()
	}
	l.unsynced.Store(true)
}

// punchNoted restores the holes that later writes rely on (write_first.go). The layer's codes are
// durable, and the caller holds r.mu.
func (l *layer) punchNoted(s *Store) error {
	list := l.open().leftovers.Load()
	if list == nil {
		return nil
	}
	l.strayWrites.Add(1)
	for e := list; e != nil; e = e.next {
		if _, err := l.punchAbsent(e.first, e.n, l.code); err != nil {
			return err
		}
	}
	if err := l.syncWithSums(l.f, nil); err != nil {
		return s.fail(l.r, "sync", err) // as in syncHoles
	}
	return nil
}

// rewrite writes all blocks of a layer that match their checksums, its table and its header again,
// and syncs the file. The replica refuses all requests meanwhile. The caller holds r.mu.
func (l *layer) rewrite() error {
	if l.table == nil || l.f == nil {
		return storeapi.ErrIO
	}
	for first := uint32(0); first < l.r.blocks; first += tablePage {
		if !l.table.has(first) { // so none of its blocks was written since the last good sync
			continue
		}
		if err := l.rewritePage(first, min(tablePage, l.r.blocks-first)); err != nil {
			return err
		}
	}
	if err := writeHeader(l.f, *l.format()); err != nil {
		return err
	}
	return l.syncWithSums(l.f, nil)
}

// rewritePage rewrites a page of the table, and the n blocks whose codes are on it.
func (l *layer) rewritePage(first, n uint32) error {
	data := disk.Buffer(chunk.BlockSize)
	for block := first; block < first+n; block++ {
		code, at := l.code(block), l.offset(block)
		if !chunk.HasData(code) {
			continue
		}
		_, err := l.f.ReadAt(data, at)
		matches := err == nil && chunk.Verify(l.r.id, block, code, data)
		current := matches && !l.open().overwrites.reverted(block, data)
		if !current && !l.restoreSalvaged(block, data) {
			if matches {
				l.setCode(block, max(^code, chunk.LeastSum)) // any checksum that the old data does not match
			}
			continue
		}
		if _, err := l.f.WriteAt(data, at); err != nil {
			return err
		}
	}
	return l.writeUsedPage(first)
}
