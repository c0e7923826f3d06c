package store

import (
	"errors"
	"sync"
	"sync/atomic"
)

const (
	// MostFiles is the default limit on layers whose files are open.
	MostFiles = 2048
	// DefaultTableBytes is the default limit on the tables in memory.
	DefaultTableBytes = 32 << 20
	// dirtyTables is the factor by which tables in memory may exceed their limit, as long as those
	// that could be dropped belong to dirty layers (evict). It applies to DefaultTableBytes at most.
	dirtyTables = 4
	// dirtyFiles says by which fraction, one in so many, open files may exceed the limit for the
	// same reason.
	dirtyFiles = 8
	// evictTries bounds how many entries the hand looks at for each layer that is loaded.
	evictTries = 64
)

// cache bounds the open files and the tables in memory. The layers with an open file form a ring. A
// hand goes round it, as in the clock algorithm, and closes those that were not used since it last
// passed. It never waits for a replica's lock, and mu is never held during disk I/O.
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
	s.cache.add(l)
	s.sweep(l.r, evictTries)
}

// trimCache brings the cache back within its limits. Writes add pages to tables without a load, and
// only a sync allows these to be dropped.
func (s *Store) trimCache() { s.sweep(nil, 2*s.cache.files()) }

// sweep moves the hand until the cache is within its limits. It spares the layers of one replica,
// or else a long chain would never be ready as a whole.
func (s *Store) sweep(spared *replica, tries int) {
	for range tries {
		l, over := s.cache.next()
		if l == nil {
			return
		}
		if l.r != spared {
			s.evict(l, over)
		}
	}
}

// excess says how the cache exceeds its limits.
type excess struct {
	files bool // too many are open
	far   bool // dirty layers have to be evicted too
}

// next moves the hand, and returns its layer. It returns nil if the cache is within its limits.
func (c *cache) next() (*layer, excess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	files, tables := len(c.ring), c.tables.Load()
	if files == 0 || files <= c.maxFiles && tables <= c.maxTables {
		return nil, excess{}
	}
	if c.hand++; c.hand >= files {
		c.hand = 0
	}
	far := files > c.maxFiles+c.maxFiles/dirtyFiles || tables > c.maxTables+(dirtyTables-1)*min(c.maxTables, DefaultTableBytes)
	return c.ring[c.hand], excess{files > c.maxFiles, far}
}

// evict drops a layer's table and, if too many files are open, closes its file. It does nothing if
// the layer is in use, or if the table may be needed to rewrite it. A dirty or provisional layer
// needs a sync, so it is evicted only if the cache is far above a limit.
func (s *Store) evict(l *layer, over excess) {
	if l.used.Swap(false) || !l.r.mu.TryLock() {
		return
	}
	defer l.r.mu.Unlock()
	if l.pins.Load() > 0 || !over.far && (l.dirty.Load() || l.provisional.Load()) {
		return
	}
	// The kernel reports a failed write only to processes that have the file open. So sync first,
	// while the table is still there to rewrite the layer.
	err := s.syncLocked(l)
	if err != nil && !l.r.unrewritable.Load() {
		return
	}
	l.shrinkTable()
	if over.files && err == nil {
		_ = l.close()
		s.cache.remove(l)
	}
}

func (c *cache) files() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ring)
}

func (c *cache) add(l *layer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.slot == 0 {
		c.ring = append(c.ring, l)
		l.slot = int32(len(c.ring))
	}
}

// remove takes a layer out of the ring, and reports whether it was there.
func (c *cache) remove(l *layer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.slot == 0 {
		return false
	}
	last := len(c.ring) - 1
	c.ring[last].slot = l.slot
	c.ring[l.slot-1] = c.ring[last]
	c.ring[last], l.slot = nil, 0
	c.ring = c.ring[:last]
	return true
}

// forget removes layers from the cache and closes them. The caller holds the replica's mu
// exclusively, and no sync may be in progress.
func (s *Store) forget(layers []*layer) error {
	var errs []error
	for _, l := range layers {
		l.dropTable()
		if !s.cache.remove(l) && l.f == nil {
			continue
		}
		s.marks.abandon(s.db, l)
		s.writeback.release(l.open().backlog.take())
		errs = append(errs, l.close())
	}
	return errors.Join(errs...)
}
