package blockstore

import (
	"context"
	"log/slog"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/cache"
	"pstorage/cs/wire"
	"pstorage/internal/chanmutex"
	"pstorage/internal/retry"
	"pstorage/meta/monitoring/activity"
)

// Volume is an open file: a block device made of the file's chunks.
type Volume struct {
	c           *Client
	log         *slog.Logger
	path        string
	file        uint64
	epoch       uint64
	wasClean    bool // the last holder had closed the volume cleanly
	dataEpoch   uint64
	mayChange   atomic.Bool   // the user may have changed the file under this lease
	layer       atomic.Uint32 // the layer that writes go to; changes only while no write is in flight (R11)
	minReplicas atomic.Int32  // replicas in sync that a chunk needs to be written; may change while the volume is open
	shift       uint
	opt         OpenOptions
	lease       lease
	parent      atomic.Pointer[parent] // of a clone; nil: the file is no clone, or was flattened
	cacheRace   cacheRace
	cached      *cache.Volume          // nil: there is no read cache
	cachedAsOf  atomic.Pointer[uint64] // the data generation of what is cached; set after cached

	size      atomic.Int64
	opened    struct{ size, capacity int64 } // on record when it was opened, if the user sets the length
	length    atomic.Int64                   // of the file, if the user sets it (NoteLength)
	padding   padding
	closed    atomic.Bool  // takes no more requests
	shut      atomic.Bool  // waiting requests fail
	inflight  atomic.Int64 // requests that are not completed
	drained   chan struct{}
	table     chunkTable
	chunks    atomic.Uint64 // chunks in the table that exist
	metrics   metrics
	meter     activity.Meter // of metrics, for renewLoop
	batches   sync.Pool      // *batch
	requests  sync.Pool      // *request
	fragments sync.Pool      // *fragment

	serversMu sync.Mutex
	servers   atomic.Pointer[[]*volumeServer] // the list is replaced as a whole

	flusher        flusher
	flushPredictor flushPredictor
	writeCache     writeCache
	losses         losses
	wanted         block.Watchers // told when another client wants the volume
	sharing        sharing
	alloc          allocator
	gate           writeGate
	throttle       throttle

	spaceWaits spaceWaits

	filler  filler
	packs   packReader
	flatten flattener

	pausedMu sync.Mutex
	paused   []*block.Request // requests that wait for the lease to be renewed

	inRepair   chunkSet      // chunks with needs or parked fragments
	unclean    chunkSet      // chunks that servers may have open
	cleanWork  chan struct{} // wakes cleanLoop
	repairWork chan struct{}
	retryNow   atomic.Bool // something has changed that repairs may have waited for
	stuck      bool        // the last round of repairs had a stuck chunk; only for the repair goroutine

	unreconciled atomic.Pointer[[]uint32] // chunks that were not reconciled (R5) after the last round; nil: none, or not known yet

	reconciled atomic.Bool     // all chunks are (R5), and the metadata servers know; set by the repair goroutine
	closing    chanmutex.Mutex // held by Close: a second call waits for the first
	ended      bool
	closeErr   error
	patience   context.Context // of Close; ended by Abandon
	hurry      context.CancelFunc
	ctx        context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	warner     warner
}

// Path returns the file's name.
func (v *Volume) Path() string { return v.path }

// Size implements block.Device.
func (v *Volume) Size() int64 { return v.size.Load() }

// Grow sets the size that the metadata servers have reported. A file does not shrink while a client
// holds it.
func (v *Volume) Grow(size int64) {
	for old := v.size.Load(); size > old; old = v.size.Load() {
		if v.size.CompareAndSwap(old, size) {
			v.log.Info("volume resized", "size", size)
			return
		}
	}
}

func (v *Volume) chunkSize() int64 { return 1 << v.shift }

func shiftOf(size uint64) uint { return uint(bits.TrailingZeros64(size)) }

// Submit implements block.Device. It never waits: requests that cannot go on are parked with their
// chunk, and those that exceed the volume's limits are queued.
func (v *Volume) Submit(reqs []*block.Request) {
	v.inflight.Add(int64(len(reqs)))
	if v.closed.Load() {
		v.failRequests(reqs, block.ErrClosed)
		return
	}
	if v.throttle.on.Load() {
		v.submitLimited(reqs)
		return
	}
	v.submit(reqs)
}

func (v *Volume) failRequests(reqs []*block.Request, err error) {
	b := v.newBatch()
	for _, r := range reqs {
		r.Err = v.named(err)
		b.done = append(b.done, r)
	}
	v.finishBatch(b)
}

func (v *Volume) submit(reqs []*block.Request) {
	now, leaseNow := v.c.clock.Read()
	if !v.leaseValidAt(int64(leaseNow)) {
		switch {
		case v.lease.lost.Load():
			v.failRequests(reqs, block.ErrLostLease)
		case v.shut.Load():
			v.failRequests(reqs, block.ErrClosed)
		default:
			v.pauseRequests(reqs)
		}
		return
	}
	b := v.newBatchAt(int64(now))
	for _, r := range reqs {
		v.start(b, r)
	}
	v.finishBatch(b)
}

// start starts one request of a batch.
func (v *Volume) start(b *batch, r *block.Request) {
	r.Err = block.Check(r, v.size.Load())
	if r.Err == nil && v.opt.ReadOnly && r.Flags&internal == 0 && r.Op != block.Read && r.Op != block.Flush {
		r.Err = block.ErrReadOnly
	}
	if r.Err == nil && r.Flags&block.Atomic != 0 && !v.AtomicWrites().Allows(r.Offset, r.Length) {
		r.Err = block.ErrInvalid
	}
	v.writeCache.observe(r)
	switch {
	case r.Err != nil:
		r.Err = v.named(r.Err)
		v.metrics.failed(r)
		b.done = append(b.done, r)
	case r.Op == block.Flush:
		v.flushPredictor.flush()
		v.flusher.add(b, r)
	case changesData(r) && !v.gate.enter(r): // the gate keeps it until the snapshot is taken
	case v.padding.isChangedBy(r):
		v.wg.Go(func() { v.runExclusive(r, func(r *block.Request) error { return v.padding.serve(v, r) }) })
	case r.Op == block.CompareAndWrite && r.Length > 0:
		v.wg.Go(func() { v.runExclusive(r, v.compareLocked) })
	case changesData(r) && v.hasPartialBlocks(r):
		v.wg.Go(func() { v.runExclusive(r, v.changeLocked) })
	default:
		v.split(b, r)
	}
}

// batch collects the calls and the completed requests of one run of Submit or CompleteCalls. The
// calls for one connection are sent with one write.
type batch struct {
	now  int64
	out  []outgoing
	done []*block.Request

	hits    []*cache.Hit // reads that the cache has
	serving []*cache.Hit // used by serveHits, as is results
	results []cache.Result
}

type outgoing struct {
	to    *link
	calls []*wire.Call
}

func (v *Volume) newBatch() *batch { return v.newBatchAt(v.c.now()) }

func (v *Volume) newBatchAt(now int64) *batch {
	b := v.batches.Get().(*batch)
	b.now = now
	return b
}

// add adds a call for a connection.
func (b *batch) add(to *link, c *wire.Call) {
	for i := range b.out {
		if b.out[i].to == to {
			b.out[i].calls = append(b.out[i].calls, c)
			return
		}
	}
	if n := len(b.out); n < cap(b.out) {
		b.out = b.out[:n+1]
	} else {
		b.out = append(b.out, outgoing{})
	}
	o := &b.out[len(b.out)-1]
	o.to, o.calls = to, append(o.calls[:0], c)
}

// finishBatch sends the batch's calls and completes its requests. No lock is held.
func (v *Volume) finishBatch(b *batch) {
	v.sendBatch(b)
	for len(b.hits) > 0 {
		v.serveHits(b)
		v.sendBatch(b)
	}
	if n := len(b.done); n > 0 {
		block.CompleteAll(b.done)
		v.requestsDone(n)
	}
	clear(b.done)
	b.done = b.done[:0]
	v.batches.Put(b)
}

// requestsDone counts n requests as completed.
func (v *Volume) requestsDone(n int) {
	if v.inflight.Add(int64(-n)) == 0 && v.closed.Load() {
		retry.Wake(v.drained)
	}
}

// beginInternal counts work of the client's own as a request in flight. It returns false if the
// volume is being closed.
func (v *Volume) beginInternal() bool {
	v.inflight.Add(1)
	if v.closed.Load() {
		v.requestsDone(1)
		return false
	}
	return true
}

// sendBatch checks the lease once more before it sends anything: the process may have been stopped
// since, or the machine suspended (R1).
func (v *Volume) sendBatch(b *batch) {
	if len(b.out) == 0 {
		return
	}
	valid := v.leaseValid()
	for i := range b.out {
		if o := &b.out[i]; valid {
			o.to.send(o.calls)
		} else {
			failCalls(o.calls, errPaused)
		}
		clear(b.out[i].calls)
	}
	b.out = b.out[:0]
}

// startRepair adds a chunk to those in repair. ch.mu is held.
func (v *Volume) startRepair(ch *chunkState) {
	if ch.inRepair {
		return
	}
	ch.inRepair = true
	v.inRepair.add(ch)
	v.wakeRepair()
}

// wakeRepair wakes the repair goroutine. If that is in a pause between rounds, it goes on only for
// chunks that no round has tried.
func (v *Volume) wakeRepair() {
	retry.Wake(v.repairWork)
}

// retryRepairs has the repair goroutine try all chunks again, as a link or the lease has changed.
func (v *Volume) retryRepairs() {
	v.retryNow.Store(true)
	v.wakeRepair()
}

// markUnclean adds a chunk to those that servers may have open. ch.mu is held.
func (v *Volume) markUnclean(ch *chunkState) {
	ch.wrote = true
	if ch.unclean {
		return
	}
	ch.unclean, ch.idle = true, 0
	v.unclean.add(ch)
	retry.Wake(v.cleanWork)
}

// allServers returns the servers that have replicas of the volume, or had some.
func (v *Volume) allServers() []*volumeServer { return *v.servers.Load() }

// sleep waits for d, or until the volume is closed.
func (v *Volume) sleep(d time.Duration) { retry.Wait(v.ctx.Done(), d) }

// OnWanted has f called whenever another client wants the volume, for instance to remove it, until
// stop is called. The other client waits a moment. A user that no longer needs the volume should
// close it then, but not within f.
func (v *Volume) OnWanted(f func()) (stop func()) { return v.wanted.Add(f) }
