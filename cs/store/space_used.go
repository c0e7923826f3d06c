package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
	"pstorage/internal/retry"
)

// After each auditBatch files, an audit rests auditRest times as long as they took.
const (
	auditBatch = 256
	auditRest  = 9
)

// usageDB adds the used space to each transaction, so that a start need not measure it.
type usageDB struct {
	disk.StateDB
	space *space
}

// Commit implements disk.StateDB.
func (d usageDB) Commit(changes []disk.Change) error {
	used := encodeUint64(uint64(max(0, d.space.used.Load())))
	return d.StateDB.Commit(append(slices.Clip(changes), disk.Change{Key: metaKey(metaUsed), Value: used}))
}

// restore sets the used space at a start. Without a record it takes an upper bound, because a
// server that looks empty attracts replicas.
func (p *space) restore(was *saved) {
	if was.used > 0 && len(was.replicas) > 0 {
		p.used.Store(int64(was.used))
		return
	}
	var most int64
	for _, rec := range was.replicas {
		most += int64(len(rec.layers)) * chunk.Header{Blocks: rec.blocks}.FileSize()
	}
	if total, free, err := p.fs.Space(p.dir); err == nil {
		most = min(most, int64(total-free))
	}
	p.used.Store(most)
}

// fileAudit checks once, in the background, the files that a store had when it was opened. It
// reports those that are missing, and corrects the used space, which a crash leaves out of date.
type fileAudit struct {
	s       *Store
	quit    chan struct{}
	running sync.WaitGroup
}

func (a *fileAudit) start(s *Store) {
	a.s, a.quit = s, make(chan struct{})
	replicas, before := slices.Collect(s.replicas()), s.space.used.Load()
	a.running.Go(func() { a.run(replicas, before) })
}

func (a *fileAudit) stop() {
	close(a.quit)
	a.running.Wait()
}

func (a *fileAudit) run(replicas []*replica, before int64) {
	var sum int64
	files, began := 0, time.Now()
	for _, r := range replicas {
		names := a.names(r)
		bytes, missing := a.measure(names)
		if sum += bytes; missing != nil {
			a.confirm(r)
		}
		if files += len(names); files >= auditBatch {
			retry.Wait(a.quit, auditRest*time.Since(began))
			files, began = 0, time.Now()
		}
		if a.s.closed.Load() {
			return
		}
	}
	// The sum includes an unknown part of what has changed meanwhile.
	used := a.s.space.used.Load()
	low, high := sum+min(used-before, 0), sum+max(used-before, 0)
	a.s.space.used.Add(min(max(used, low), high) - used)
}

func (a *fileAudit) names(r *replica) (names []string) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, l := range r.layers {
		names = append(names, a.s.layerName(r.id, l.file))
	}
	return names
}

func (a *fileAudit) measure(names []string) (bytes int64, missing error) {
	for _, name := range names {
		n, err := a.s.fs.Allocated(name)
		if bytes += n; errors.Is(err, fs.ErrNotExist) {
			missing = err
		}
	}
	return bytes, missing
}

// confirm reports a replica if a file is missing while no merge or removal can have deleted it.
// Verification and rebuilds check the files of replicas in other states.
func (a *fileAudit) confirm(r *replica) {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	if _, missing := a.measure(a.names(r)); missing != nil && r.state == InSync && r.unverified == Sound {
		a.s.reportUnreadable(r, fmt.Errorf("%w: %w", storeapi.ErrIO, missing))
	}
}
