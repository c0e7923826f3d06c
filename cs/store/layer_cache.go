package store

import (
	"errors"
	"sync"
	"sync/atomic"
)

const (
	// MostFiles is the default limit on layers whose files are open.
	MostFiles = 2048
	// maxTableBytes bounds the tables in memory.
	maxTableBytes = 32 << 20
	// dirtyTables is the factor by which tables in memory may exceed maxTableBytes, as long as those
	// that could be dropped belong to dirty layers (evict).
	dirtyTables = 4
	// dirtyFiles says by which fraction, one in so many, open files may exceed the limit for the
	// same reason.
	dirtyFiles = 8
	// evictTries bounds how many entries the hand looks at for each layer that is loaded.
	evictTries = 64
)

// cache bounds the open files and the tables in memory. The layers with an open file form a ring. A
// hand goes round it, as in the clock algorithm, and closes those that were not used since it last
// passed. It never waits for a replica's lock.
type cache struct {
	mu        sync.Mutex
	ring      []*layer
	hand      int
	tables    atomic.Int64 // bytes
	maxFiles  int
	maxTables int64
}

// loaded is called after a load, without locks held.
func (s *Store) loaded(l *layer) {
	c := &s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.cached.Swap(true) {
		c.ring = append(c.ring, l)
	}
	s.sweep(l.r, evictTries)
}

// trimCache brings the cache back within its limits. Writes add pages to tables without a load, and
// only a sync allows these to be dropped.
func (s *Store) trimCache() {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	s.sweep(nil, 2*len(s.cache.ring))
}

// sweep moves the hand until the cache is within its limits. It spares the layers of one replica,
// or else a long chain would never be ready as a whole. The caller holds cache.mu.
func (s *Store) sweep(spared *replica, tries int) {
	c := &s.cache
	for ; tries > 0 && len(c.ring) > 0 && (len(c.ring) > c.maxFiles || c.tables.Load() > c.maxTables); tries-- {
		c.hand++
		if c.hand >= len(c.ring) {
			c.hand = 0
		}
		if v := c.ring[c.hand]; v.r != spared {
			s.evict(v)
		}
	}
}

// evict drops a layer's table and, if too many files are open, closes its file. It does nothing if
// the layer is in use, or if the table may be needed to rewrite it. A dirty or provisional layer
// needs a sync, so it is evicted only if the cache is far above a limit. The caller holds cache.mu.
func (s *Store) evict(l *layer) {
	c := &s.cache
	if l.used.Swap(false) || !l.r.mu.TryLock() {
		return
	}
	defer l.r.mu.Unlock()
	if l.pins.Load() > 0 {
		return
	}
	full := len(c.ring) > c.maxFiles
	needsSync := l.dirty.Load() || l.provisional.Load()
	farAbove := len(c.ring) > c.maxFiles+c.maxFiles/dirtyFiles || c.tables.Load() > dirtyTables*c.maxTables
	if needsSync && !farAbove {
		return
	}
	// The kernel reports a failed write only to processes that have the file open. So sync first,
	// while the table is still there to rewrite the layer.
	err := s.syncLocked(l)
	if err != nil && !l.r.unrewritable.Load() {
		return
	}
	l.dropTable()
	if full && err == nil {
		_ = s.closeLayer(l)
		c.drop(c.hand)
	}
}

// drop removes an entry from the ring.
func (c *cache) drop(i int) {
	c.ring[i].cached.Store(false)
	last := len(c.ring) - 1
	c.ring[i] = c.ring[last]
	c.ring[last] = nil
	c.ring = c.ring[:last]
}

// forget removes layers from the cache and closes them. The caller holds the replica's mu
// exclusively, and no sync may be in progress.
func (s *Store) forget(layers []*layer) error {
	c := &s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for _, l := range layers {
		if !l.cached.Load() && l.f == nil {
			continue
		}
		for i, other := range c.ring {
			if other == l {
				c.drop(i)
				break
			}
		}
		l.dropTable()
		s.marks.abandon(s.db, l)
		s.writeback.release(l.backlog.take())
		errs = append(errs, s.closeLayer(l))
	}
	return errors.Join(errs...)
}

func (s *Store) closeLayer(l *layer) error {
	if l.f == nil {
		return nil
	}
	err := l.f.Close()
	l.f = nil
	return err
}
