package cache

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// maxReads is how many reads the SSD has in flight at most. Further ones go to the cluster.
	maxReads = 64
	// fetchBytes is the size at which a group of reads is complete. The reads of a group are submitted
	// together and end together.
	fetchBytes = 256 << 10
	// stallLimit is how long a read waits for the SSD. The cache is passed by from then on, until the
	// SSD has answered.
	stallLimit = time.Second
	// maxCorrupt is after how many reads that failed a checksum the SSD counts as broken.
	maxCorrupt = 100
)

var errCorrupt = errors.New("block checksum mismatch")

// Result is the outcome of a read of the SSD.
type Result struct {
	Owner  any  // as passed to Lookup
	Served bool // false: the data is untouched, and must be read from the cluster
}

// Reader takes the outcomes of reads of the SSD.
type Reader interface {
	// CacheRead is called without a lock, from any goroutine.
	CacheRead([]Result)
}

// fetch is a group of reads that one goroutine does.
type fetch struct {
	hits []*Hit
	done Reader
	warm bool // the data is not needed
}

// Fetch reads hits from the SSD, and reports each to done exactly once. It does not wait.
func (c *Cache) Fetch(hits []*Hit, done Reader) {
	n := c.beginReads(len(hits))
	for rest := hits[:n]; len(rest) > 0; {
		k := 0
		for bytes := 0; k < len(rest) && bytes < fetchBytes; k++ {
			bytes += rest[k].length
		}
		go c.read(fetch{hits: slices.Clone(rest[:k]), done: done})
		rest = rest[k:]
	}
	if refused := hits[n:]; len(refused) > 0 {
		results := unserved(refused)
		c.Release(refused)
		done.CacheRead(results)
	}
}

// Warm counts a hit as a miss, and loads its blocks into the page cache for later reads. It never
// touches the read's data. It reports one Result to done when the SSD has answered.
func (c *Cache) Warm(h *Hit, done Reader) {
	if h.owner = nil; c.beginReads(1) == 1 {
		go c.read(fetch{hits: []*Hit{h}, done: done, warm: true})
		return
	}
	c.Release([]*Hit{h})
	done.CacheRead([]Result{{}})
}

// beginReads returns how many of the wanted reads the SSD can take, and counts them as in flight.
func (c *Cache) beginReads(wanted int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := min(wanted, maxReads-c.reads)
	c.reads += n
	return n
}

func unserved(hits []*Hit) []Result {
	results := make([]Result, len(hits))
	for i, h := range hits {
		results[i].Owner = h.owner
	}
	return results
}

// read does a group of reads. Either it reports them, or the timer does.
func (c *Cache) read(f fetch) {
	results := unserved(f.hits)
	timer := time.AfterFunc(stallLimit, func() {
		c.stall(len(results))
		f.done.CacheRead(results)
	})
	buffers, errs := c.load(f.hits)
	inTime := timer.Stop()
	for i, h := range f.hits {
		if inTime && errs[i] == nil {
			results[i].Served = true
			if h.served = !f.warm; h.served {
				copy(h.data, buffers[i].buffer[h.skip:])
			}
		}
		buffers[i].release()
	}
	c.endReads(f.hits, errs, inTime)
	if inTime {
		f.done.CacheRead(results)
	}
}

// load reads hits into buffers and verifies them. It first submits all of the reads, so the SSD
// works on them in parallel while only one thread waits.
func (c *Cache) load(hits []*Hit) (buffers []*job, errs []error) {
	buffers, errs = make([]*job, len(hits)), make([]error, len(hits))
	for i, h := range hits {
		buffers[i] = newJob(h.length)
		if len(hits) > 1 || len(h.pieces) > 1 {
			for at, part := range h.runs(buffers[i].buffer) {
				c.pager.Prefetch(at, len(part))
			}
		}
	}
	for i, h := range hits {
		if errs[i] = h.transfer(buffers[i].buffer, c.pager.ReadPaged); errs[i] == nil {
			errs[i] = h.verify(buffers[i].buffer)
		}
	}
	return buffers, errs
}

// stall has the cache passed by until a group of reads that was given up returns.
func (c *Cache) stall(reads int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stalled++; c.stalled == 1 {
		c.log.Warn("read cache SSD is not responding; reading from the cluster until it recovers")
	}
	c.stats.Stalls += int64(reads)
}

// endReads releases the slots of reads, and draws the conclusions from their outcome.
func (c *Cache) endReads(hits []*Hit, errs []error, inTime bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reads -= len(hits); !inTime {
		c.stalled--
	}
	for i, h := range hits {
		if errs[i] != nil {
			for _, p := range h.pieces {
				c.index.slots[p.place].valid &^= p.blocks
			}
			c.readFailed(errs[i])
		}
		c.count(len(h.data), h.served)
		c.unpin(h)
	}
}

// readFailed stops the cache, unless the error is one of a few failed checksums. mu is held.
func (c *Cache) readFailed(err error) {
	if !errors.Is(err, errCorrupt) {
		c.fail(err)
		return
	}
	switch c.stats.Corrupt++; c.stats.Corrupt {
	case 1:
		c.log.Warn("checksum mismatch in the read cache; reading the block from the cluster")
	case maxCorrupt:
		c.fail(fmt.Errorf("%d reads failed: %w", maxCorrupt, err))
	}
}
