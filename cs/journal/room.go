package journal

import (
	"fmt"
	"time"

	"pstorage/cs/chunk"
)

// RoomFor returns the most space, in bytes, that records of this many blocks with data take,
// however the blocks are divided among records.
func RoomFor(blocks int) int64 { return int64(blocks) * (unit + chunk.BlockSize) }

// RoomForCode is the space that a record without data takes.
const RoomForCode = unit

// capacity returns how much of the ring may be used.
func (j *Journal) capacity() int64 { return int64(j.size) - page }

// patience is the interval at which one waiting request may exceed the allowed part of the ring, as
// long as the ring has space for it. A checkpoint that spends long on one file then slows writers
// down, but does not stop them.
const patience = 5 * time.Millisecond

// allowed returns how much of the ring may be in use now. While a checkpoint runs, the rest of the
// ring is given out in step with its progress. That slows writers down to the speed of the disk.
// Otherwise they would fill the ring and then stop until the checkpoint ends, and their clients
// would take the server for dead. The caller holds mu.
func (j *Journal) allowed() int64 {
	limit := j.capacity()
	if j.done == j.all {
		return limit
	}
	from := max(j.base, limit/2)
	return from + (limit-from)*int64(j.done+1)/int64(j.all+1)
}

// Proceeds reports the progress of a checkpoint: done of all parts of its work. A checkpoint begins
// with done 0, and has ended when both are 0.
func (j *Journal) Proceeds(done, all int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if done == 0 {
		j.base, j.done = int64(j.head.Off-j.tail), 0
	}
	j.done, j.all = max(j.done, done), all
	j.limit.Store(j.allowed())
	j.room.Broadcast()
}

// HasRoom reports whether Reserve would return at once.
func (j *Journal) HasRoom(n int64) bool { return j.taken.Load()+n <= j.limit.Load() && !j.over.Load() }

// Reserve waits until the ring has space for n bytes of records, in addition to the space that
// others have reserved. The caller must not hold a lock that a checkpoint needs. It returns the
// space by Release once the records are appended.
func (j *Journal) Reserve(n int64) error {
	if n > j.capacity()/2 {
		return fmt.Errorf("%w: cannot reserve %d bytes in a journal of %d bytes", ErrSize, n, j.size)
	}
	if !j.over.Load() && j.take(n, j.limit.Load()) {
		return nil
	}
	return j.await(n)
}

// take reserves n bytes unless more than limit would be taken then.
func (j *Journal) take(n, limit int64) bool {
	for {
		taken := j.taken.Load()
		if taken+n > limit {
			return false
		}
		if j.taken.CompareAndSwap(taken, taken+n) {
			return true
		}
	}
}

func (j *Journal) await(n int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waits++
	impatient := time.Now().Add(patience)
	timer := time.AfterFunc(patience, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.room.Broadcast()
	})
	defer timer.Stop()
	for j.err == nil && !j.take(n, j.allowed()) {
		if now := time.Now(); !now.Before(impatient) && !now.Before(j.nextExcess) && j.take(n, j.capacity()) {
			j.nextExcess = now.Add(patience)
			break
		}
		j.full()
		timer.Reset(patience)
		j.room.Wait()
	}
	return j.err
}

// Release returns reserved space. Records appended in between were counted twice until now.
func (j *Journal) Release(n int64) {
	if j.taken.Add(-n) < 0 {
		panic("journal: more space released than reserved")
	}
}

func (j *Journal) full() {
	if j.opts.Full != nil {
		j.opts.Full()
	}
}
