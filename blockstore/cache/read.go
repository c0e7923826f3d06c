package cache

import (
	"errors"
	"fmt"
	"time"

	"pstorage/blockstore/block"
)

const (
	// maxReads is how many reads the SSD has in flight at most. Further ones go to the cluster. It
	// fits slot.readers.
	maxReads = 64
	// stallLimit is how long a read waits for the SSD. The cache is passed by from then on, until the
	// SSD has answered.
	stallLimit = time.Second
	// maxCorrupt is after how many reads that failed a checksum the SSD counts as broken.
	maxCorrupt = 100
)

var errCorrupt = errors.New("block checksum mismatch")

// Reader takes the outcome of a read that the cache has begun.
type Reader interface {
	// CacheRead is called once, from a goroutine of the cache. If ok is false, the data are untouched,
	// and have to be read from the cluster.
	CacheRead(ok bool)
}

// Read begins to fill data from an offset of the volume, if the cache has all blocks that the range
// touches. It then reports a hit, and calls done later. Otherwise the caller reads from the
// cluster, and passes the data to Fill if the cache wants them.
func (v *Volume) Read(data []byte, offset int64, done Reader) (hit bool, a Admission) {
	c, length := v.c, int64(len(data))
	whole := (offset%block.Size + length + block.Size - 1) / block.Size * block.Size
	c.mu.Lock()
	defer c.mu.Unlock()
	sequential := v.streams.sequential(offset, length)
	switch {
	case c.stopped || c.stalled > 0 || v.generation == nil || length == 0 || whole > maxTransfer:
	case !v.has(offset, length):
		if sequential {
			c.stats.SequentialBytes += length
		} else {
			a = v.admit(offset, length)
		}
	case c.reads < maxReads:
		j := v.pin(offset, whole-offset%block.Size, !sequential)
		c.jobs.Go(func() { c.read(j, data, int(offset%block.Size), done) })
		return true, a
	}
	c.countMiss(length)
	return false, a
}

// countMiss counts a read that goes to the cluster. mu is held.
func (c *Cache) countMiss(length int64) {
	c.stats.Misses++
	c.stats.MissBytes += length
}

// has reports whether all blocks that a range touches are valid. Cache.mu is held.
func (v *Volume) has(offset, length int64) bool {
	x := &v.c.index
	for unit, touched := range units(offset, length) {
		place, ok := x.places[key{v.generation.number, unit}]
		if !ok || x.slots[place].valid&touched != touched {
			return false
		}
	}
	return true
}

// pin returns the job that reads a valid range, which ends with a block, and keeps its slots from
// being evicted meanwhile. used: the read is a reason to keep them longer. Cache.mu is held.
func (v *Volume) pin(offset, length int64, used bool) *job {
	x, j := &v.c.index, newJob(int(offset%block.Size+length))
	for unit, touched := range units(offset, length) {
		p := piece{x.places[key{v.generation.number, unit}], touched}
		s := &x.slots[p.place]
		s.readers++
		s.used = s.used || used
		j.pieces, j.sums = append(j.pieces, p), append(j.sums, x.sumsOf(p)...)
	}
	v.c.reads++
	return j
}

// read does a job, and copies its data from skip on. Either it tells done, or the timer does.
func (c *Cache) read(j *job, data []byte, skip int, done Reader) {
	defer j.release()
	timer := time.AfterFunc(stallLimit, func() {
		c.stall(int64(len(data)))
		done.CacheRead(false)
	})
	err := j.transfer(c.file.ReadAt)
	inTime := timer.Stop()
	if err == nil {
		err = j.verify()
	}
	c.endRead(j, int64(len(data)), inTime, err)
	if !inTime {
		return
	}
	if err == nil {
		copy(data, j.buffer[skip:])
	}
	done.CacheRead(err == nil)
}

// verify compares the buffer with the job's checksums, if it has any.
func (j *job) verify() error {
	if len(j.sums) == 0 {
		return nil
	}
	for i, sum := range j.checksums() {
		if sum != j.sums[i] {
			return errCorrupt
		}
	}
	return nil
}

// stall has the cache passed by until a read that was given up returns.
func (c *Cache) stall(length int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stalled++; c.stalled == 1 {
		c.log.Warn("read cache SSD is not responding; reading from the cluster until it recovers")
	}
	c.stats.Stalls++
	c.countMiss(length)
}

// endRead releases the slots of a read, and draws the conclusions from its outcome.
func (c *Cache) endRead(j *job, length int64, inTime bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads--
	for _, p := range j.pieces {
		s := &c.index.slots[p.place]
		if s.readers--; err != nil {
			s.valid &^= p.blocks
		}
	}
	switch {
	case !inTime:
		c.stalled--
	case err != nil:
		c.countMiss(length)
	default:
		c.stats.Hits++
		c.stats.HitBytes += length
	}
	if err != nil {
		c.readFailed(err)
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
