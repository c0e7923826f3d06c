package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/meta/rules"
)

// Sizes, in bytes.
const (
	// SlotSize is the unit in which the cache's space is given to volumes. Part of the format.
	SlotSize = 64 << 10
	// MinSize is the size of the smallest cache.
	MinSize = 1 << 20
	// MaxSize is the size of the largest cache. A daemon has to save the index within the few seconds
	// that it has to stop.
	MaxSize = 512 << 30
)

const (
	slotBlocks = SlotSize / block.Size
	bootShare  = 8 // the boot area is one in so many slots; part of the format
	// slotMemory is how many bytes of memory a slot takes at most: its entry, its checksums, and its
	// share of the maps.
	slotMemory = 200
)

// Errors of Open and New.
var (
	ErrForeign  = errors.New("the file is not a read cache and was left unchanged")
	ErrInUse    = errors.New("the file is in use by another process")
	ErrTooSmall = errors.New("not enough free space for a read cache")
)

// File is where a cache keeps its data. Buffers, offsets and lengths are aligned for direct I/O.
// ReadAt and WriteAt are called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Truncate sets the size. It should reserve the space, too.
	Truncate(size int64) error
	Sync() error
}

// Options describe a cache.
type Options struct {
	// Size is how many bytes of volumes the cache holds, from MinSize to MaxSize; the file is 0.2%
	// larger. 0: as many as it held before. Open makes a new cache as large as AutoSize says.
	Size int64
	// NoChecksums has the cache believe whatever the SSD returns.
	NoChecksums bool
	Logger      *slog.Logger // nil: none
	LeftOut     rules.Set    // set by tests
}

// Cache is an open read cache. All methods may be called from any goroutine.
type Cache struct {
	file    File
	pager   pager
	log     *slog.Logger
	leftOut rules.Set
	jobs    sync.WaitGroup // hits, and writes of the SSD

	mu      sync.Mutex
	index   index
	missed  missed
	volumes map[ID]*generation // the newest of each volume, while it is attached or has slots
	stopped bool               // closed or broken: the SSD gets no more work
	broken  bool
	reads   int // of the SSD, in flight
	writes  int
	stalled int // groups of reads that were given up, and have not returned
	stats   Stats
}

// Stats describe a cache, and count what it has done since it was opened.
type Stats struct {
	MainSize, BootSize int64 // bytes
	Used               int64 // bytes of the slots that volumes have
	Checksums          bool
	Working            bool // false: it was closed, or the SSD has failed

	Hits, Misses        int64 // reads
	HitBytes, MissBytes int64
	SequentialBytes     int64 // of misses that were passed by
	WrittenBytes        int64
	Corrupt             int64 // reads that failed a checksum
	Stalls              int64 // reads that the SSD did not answer in time
}

// New opens the cache in a file, which it owns from then on, also if it fails. The cache is empty
// unless it was closed clean, with the same size and the same choice of checksums.
func New(file File, o Options) (*Cache, error) {
	return open(file, o, func() (int64, error) { return 0, ErrTooSmall })
}

// open is New with a function that chooses the size of a new cache.
func open(file File, o Options, choose func() (int64, error)) (_ *Cache, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, file.Close())
		}
	}()
	old, err := readHeader(file)
	if err != nil {
		return nil, err
	}
	if o.Size == 0 {
		o.Size = int64(old.Slots) * SlotSize
	}
	if o.Size == 0 {
		if o.Size, err = choose(); err != nil {
			return nil, err
		}
	}
	if o.Size < MinSize || o.Size > MaxSize {
		return nil, fmt.Errorf("invalid size of %d bytes: must be between %d and %d", o.Size, MinSize, int64(MaxSize))
	}
	c := newCache(file, o)
	if err := c.restore(old); err != nil {
		c.log.Warn("starting with an empty read cache", "reason", err)
		c = newCache(file, o)
	}
	if err := c.begin(); err != nil {
		return nil, err
	}
	return c, nil
}

func newCache(file File, o Options) *Cache {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	slots := uint32(o.Size / SlotSize)
	return &Cache{file: file, pager: pagerOf(file), log: o.Logger, leftOut: o.LeftOut, index: newIndex(slots, !o.NoChecksums),
		missed: newMissed(int(slots)), volumes: map[ID]*generation{}}
}

// begin marks the file as in use, and reserves its space. If there is too little, it gives back
// what it got, as others may need the SSD more.
func (c *Cache) begin() error {
	if err := writeHeader(c.file, c.header()); err != nil {
		return err
	}
	if err := c.file.Truncate(fileSize(c.index.size())); err != nil {
		return errors.Join(err, c.file.Truncate(block.Size), writeHeader(c.file, header{}))
	}
	return nil
}

// Close saves the index, so that the next start finds the blocks of all volumes that were detached
// clean, and closes the file. It gives up when ctx ends. An error costs the cache's content and
// nothing else.
func (c *Cache) Close(ctx context.Context) error {
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		c.jobs.Wait()
		done <- errors.Join(c.save(), c.file.Close())
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the SSD is not responding: %w", ctx.Err())
	}
}

// fail stops the cache for good. mu is held.
func (c *Cache) fail(err error) {
	if !c.broken {
		c.log.Error("read cache failed; all reads now go to the cluster", "error", err)
	}
	c.stopped, c.broken = true, true
}

// Stats returns the cache's figures.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.MainSize, s.BootSize = int64(c.index.main.size)*SlotSize, int64(c.index.boot.size)*SlotSize
	s.Checksums, s.Working = c.index.sums != nil, !c.stopped
	for _, g := range c.volumes {
		s.Used += int64(g.slots) * SlotSize
	}
	return s
}

// Memory returns how many bytes of memory the cache needs when it is full.
func (c *Cache) Memory() int64 {
	return int64(c.index.size())*slotMemory + (maxReads+maxWrites)*maxTransfer
}
