package sim

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
)

// slowness is the longest delay of a disk operation.
type slowness struct{ limit atomic.Int64 }

func (s *slowness) set(d time.Duration) { s.limit.Store(int64(d)) }

func (s *slowness) wait(r *rand.Rand) {
	if limit := s.limit.Load(); limit > 0 {
		time.Sleep(time.Duration(r.Int64N(limit)))
	}
}

// stalls is what a script delays on all chunk servers.
type stalls struct {
	merges    atomic.Bool
	tables    atomic.Bool // reads of the table of all layers together
	locations atomic.Bool // the leader's answers to LocatePack
	histories atomic.Bool // not delayed but missing, as in version 0.4
	written   atomic.Bool // the reports that a pack is written
}

// awaitCleared waits for as long as a script stalls something.
func awaitCleared(stalled *atomic.Bool) {
	for stalled.Load() {
		time.Sleep(10 * time.Millisecond)
	}
}

// slowEngine is a store on a disk that is slow at times. It waits before an operation, never within
// one: there the store holds locks, and virtual time stands still while a goroutine waits for a
// lock.
type slowEngine struct {
	*store.Store
	slow    *slowness
	flushes *slowness // besides
	stalled *stalls
	rand    *rand.Rand
	scans   *scanQueue
}

// scanQueue models the time for which verifying or comparing a full-sized replica occupies a disk.
type scanQueue struct {
	duration atomic.Int64 // of one scan

	mu     sync.Mutex
	idleAt time.Time
}

// wait waits for all earlier scans, and for one more.
func (q *scanQueue) wait() {
	q.mu.Lock()
	delay := max(time.Until(q.idleAt), 0) + time.Duration(q.duration.Load())
	q.idleAt = time.Now().Add(delay)
	q.mu.Unlock()
	time.Sleep(delay)
}

func (e *slowEngine) Clear(id chunk.ID, how store.Clearing) error {
	if how.ProvenOnly { // the first pass
		e.scans.wait()
	}
	return e.Store.Clear(id, how)
}

func (e *slowEngine) Digests(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, digests []chunk.Digest, alone bool) error {
	e.scans.wait()
	return e.Store.Digests(id, a, off, length, codes, digests, alone)
}

// Ready makes the server hand writes to workers while the disk is slow.
func (e *slowEngine) Ready(id chunk.ID, layer, off, length uint32) bool {
	return e.slow.limit.Load() == 0 && e.Store.Ready(id, layer, off, length)
}

func (e *slowEngine) History(id chunk.ID) storeapi.History {
	if e.stalled.histories.Load() {
		return storeapi.NoHistory{}
	}
	return e.Store.History(id)
}

func (e *slowEngine) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	e.slow.wait(e.rand)
	return e.Store.Write(id, a, off, data, sums, sync)
}

func (e *slowEngine) WriteBatch(id chunk.ID, a storeapi.Access, batch []storeapi.Part) {
	e.slow.wait(e.rand)
	e.Store.WriteBatch(id, a, batch)
}

func (e *slowEngine) WriteAtomic(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) error {
	e.slow.wait(e.rand)
	return e.Store.WriteAtomic(id, a, off, codes, data)
}

func (e *slowEngine) Zero(id chunk.ID, a storeapi.Access, off, length uint32, sync bool) error {
	e.slow.wait(e.rand)
	return e.Store.Zero(id, a, off, length, sync)
}

func (e *slowEngine) Read(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, dst []byte) ([]byte, error) {
	e.slow.wait(e.rand)
	return e.Store.Read(id, a, off, length, codes, dst)
}

func (e *slowEngine) ReadNow(reads []storeapi.Read) {
	if e.slow.limit.Load() == 0 {
		e.Store.ReadNow(reads)
		return
	}
	for i := range reads {
		reads[i].Err = storeapi.ErrWouldBlock
	}
}

func (e *slowEngine) Flush(file, epoch uint64) error {
	e.slow.wait(e.rand)
	e.flushes.wait(e.rand)
	return e.Store.Flush(file, epoch)
}

func (e *slowEngine) Fence(file, epoch uint64) ([]storeapi.ChunkVersion, error) {
	e.slow.wait(e.rand)
	return e.Store.Fence(file, epoch)
}

func (e *slowEngine) Table(id chunk.ID, a storeapi.Access, off, length uint32, codes []uint32, alone bool) error {
	if !alone {
		awaitCleared(&e.stalled.tables)
	}
	return e.Store.Table(id, a, off, length, codes, alone)
}

func (e *slowEngine) Merge(id chunk.ID, pace func(bytes int) error) error {
	awaitCleared(&e.stalled.merges)
	return e.Store.Merge(id, pace)
}

func (e *slowEngine) CatchUp(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) error {
	e.slow.wait(e.rand)
	return e.Store.CatchUp(id, a, off, codes, data)
}

func (e *slowEngine) Pull(id chunk.ID, version uint64, layer, below, off uint32, codes []uint32, data []byte) (int, error) {
	e.slow.wait(e.rand)
	return e.Store.Pull(id, version, layer, below, off, codes, data)
}
