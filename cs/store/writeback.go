package store

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
)

// # Writeback and back pressure
//
// The kernel lets gigabytes of dirty data accumulate, and a flush would wait for all of them. So
// the store syncs files in the background, and slows writers down to the speed of the disk:
//
//  1. Each layer estimates the work of its next sync (backlog.go).
//  2. The limit is the work that the disk does in flushTime. The store learns it from the duration
//     of its background syncs.
//  3. The pressure is the backlog as a fraction of the limit. Writes that the internal journal has
//     delay no flush, and may amount to several times the limit. A journal on another disk is
//     limited only by its size.
//  4. From a pressure of one half, the store syncs in the background, and each write puts off the
//     next writes of its volume. At three quarters, the delay is the time that the disk needs for
//     the write. It rises steeply from there, so the pressure settles where the disk keeps up. A
//     volume that writes little is delayed little.
//  5. At a pressure of one, all writes wait, but for no longer than maxDelay. A disk that has
//     suddenly become slow may need minutes for its backlog, and clients would give up a server
//     that completes nothing.
//
// Nothing here affects safety. Rebuilds have their own throttle, and are not counted.

const (
	// flushTime is how long the disk should need for all writes that flushes have to wait for.
	flushTime = 600 * time.Millisecond
	// journaledLimits is the backlog that an internal journal may cover, as a multiple of the limit.
	journaledLimits = 8
	// writebackAt is the pressure from which the store syncs in the background and paces writers.
	writebackAt = 0.5
	// maxPace is the longest delay for a write, as a multiple of the disk's time for it.
	maxPace = 16
	// leastDelay is the delay that a volume accumulates before it waits, and delayStep is how often
	// it checks whether it still has to.
	leastDelay = 2 * time.Millisecond
	delayStep  = 10 * time.Millisecond
	// maxDelay is the longest wait of one write.
	maxDelay = time.Second
	// maxGrowth is by how much the limit may exceed the work that was measured.
	maxGrowth = 4
	// fastSeeks is the limit from which a disk counts as one without moving parts.
	fastSeeks = 2048
	// manySyncs is how many files a fast disk syncs at once if their mean backlog is at most
	// smallBacklog bytes. Each sync flushes the disk's cache, but concurrent flushes are merged.
	manySyncs    = 64
	smallBacklog = 64 << 10
)

// The first limit is that of a rotating disk. A faster one proves itself within a few syncs.
var (
	firstLimit = load{seeks: 128, bytes: 32 << 20}
	leastLimit = load{seeks: 32, bytes: 4 << 20}
	maxLimit   = load{seeks: 1 << 17, bytes: 1 << 30}
)

// writeback has the backlog of all layers, including those whose sync is in progress.
type writeback struct {
	limit   sharedLoad
	all     sharedLoad
	flushed sharedLoad   // the part that flushes have to sync
	files   atomic.Int64 // layers with a backlog
	synced  sharedLoad   // all work that was done so far
	waited  atomic.Int64 // nanoseconds that writes have waited, in total
	base    time.Time    // the beginning of its clock

	kick chan struct{}
	quit chan struct{}
	done chan struct{}

	stepping chan struct{} // capacity 1: a file is being written back in steps
	progress atomic.Pointer[checkpointProgress]

	mu    sync.Mutex
	queue []*layer // layers that were added to flushed, the oldest first
}

func (w *writeback) init() {
	w.base, w.kick, w.quit, w.done = time.Now(), make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	w.stepping = make(chan struct{}, 1)
	w.limit.add(firstLimit)
}

func (w *writeback) stop() {
	close(w.quit)
	<-w.done
}

func (w *writeback) now() time.Duration { return time.Since(w.base) }

func (w *writeback) fastDisk() bool { return w.limit.seeks.Load() >= fastSeeks }

// scattered reports whether the backlog is spread thinly over many files.
func (w *writeback) scattered() bool {
	files := w.files.Load()
	return files >= manySyncs && w.all.bytes.Load() <= files*smallBacklog
}

// flushedPressure is the pressure that syncing the queue relieves.
func (s *Store) flushedPressure() float64 {
	pressure := s.writeback.flushed.get().share(s.writeback.limit.get())
	if !s.journaling() {
		return max(pressure, s.filePressure())
	}
	return pressure
}

// journaledPressure is the pressure that a checkpoint relieves.
func (s *Store) journaledPressure() float64 {
	switch {
	case !s.journaling():
		return 0
	case !s.internal:
		return s.filePressure()
	}
	return max(s.writeback.all.get().share(s.writeback.limit.get())/journaledLimits, s.filePressure())
}

// filePressure keeps enough files clean, since only those can be closed without a wait.
func (s *Store) filePressure() float64 {
	limit := s.options.maxFiles()
	if s.journaling() && !s.internal { // nothing else bounds the duration of its checkpoints
		limit = min(limit, MostFiles)
	}
	return float64(s.writeback.files.Load()) / float64(limit)
}

// account adds a change of n blocks to the layer's backlog, and reports whether it bypasses the
// journal. cached says that it has data in the page cache. The caller holds the replica's mu.
func (s *Store) account(l *layer, first, n uint32, cached bool) (bypass bool) {
	if l.r.pulling() {
		return false
	}
	w, b := &s.writeback, &l.open().backlog
	journaling := s.journaling()
	prefers := journaling && s.internal && s.prefersBypass(l.r.file, n) && !l.open().deferred.overlaps(first, n)
	if n <= smallWrite && l.provisional.Load() && s.options.Bypass == nil {
		prefers = false
	}
	b.mu.Lock()
	had := b.work
	more := b.add(first, n, l.r.blocks, cached)
	bypass = !journaling || had.flushed || prefers && had.share(w.limit.get()) <= 1.0/journaledLimits
	b.work.flushed = bypass
	b.mu.Unlock()

	if had.load == (load{}) {
		w.files.Add(1)
		l.r.file.mu.Lock()
		l.r.file.list(l) // a sync may have covered the write already, and only another one releases the backlog
		l.r.file.mu.Unlock()
	}
	w.all.add(more)
	if bypass {
		w.flushed.add(more)
	}
	if bypass && !had.flushed {
		w.flushed.add(had.load)
		w.enqueue(l)
	}
	s.react(l.r.file, more)
	return bypass
}

// enqueue adds a layer to the queue, unless it is there. Flushes sync layers without removing them.
func (w *writeback) enqueue(l *layer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.queued {
		return
	}
	if len(w.queue) == cap(w.queue) {
		w.queue = slices.DeleteFunc(w.queue, func(l *layer) bool {
			l.queued = l.open().backlog.flushed()
			return !l.queued
		})
		w.queue = slices.Grow(w.queue, len(w.queue))
	}
	l.queued, w.queue = true, append(w.queue, l)
}

func (w *writeback) takeQueue() (layers []*layer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.queue {
		if l.queued = false; l.open().backlog.flushed() {
			layers = append(layers, l)
		}
	}
	w.queue = nil
	return layers
}

// release removes the backlog of a layer that was synced, or never will be.
func (w *writeback) release(done work) {
	if done.load == (load{}) {
		return
	}
	w.files.Add(-1)
	w.all.add(load{}.minus(done.load))
	if done.flushed {
		w.flushed.add(load{}.minus(done.load))
	}
	w.synced.add(done.load)
}

// react starts writeback if the pressure is high, and puts off the volume's next writes.
func (s *Store) react(f *file, more load) {
	w := &s.writeback
	flushed, journaled := s.flushedPressure(), s.journaledPressure()
	if flushed >= writebackAt {
		retry.Wake(w.kick)
	}
	if journaled >= writebackAt {
		s.checkpointer.wanted()
	}
	pressure := max(flushed, journaled)
	if pressure <= writebackAt {
		return
	}
	pace := float64(maxPace)
	if pressure < 1 {
		pace = min(pace, (pressure-writebackAt)/(1-pressure))
	}
	delay, now := int64(pace*more.share(w.limit.get())*float64(flushTime)), int64(w.now())
	for {
		if due := f.paced.Load(); f.paced.CompareAndSwap(due, max(due, now)+delay) {
			return
		}
	}
}

// delay returns how long a write of the volume should wait before it asks again; 0: it may go on.
func (s *Store) delay(f *file) time.Duration {
	switch pressure := max(s.flushedPressure(), s.journaledPressure()); {
	case pressure >= 1:
		return leastDelay
	case pressure <= writebackAt:
		if f.paced.Load() != 0 {
			f.paced.Store(0)
		}
		return 0
	}
	if delay := time.Duration(f.paced.Load()) - s.writeback.now(); delay >= leastDelay {
		return min(delay, delayStep)
	}
	return 0
}

// pace waits until the volume may write. The caller holds no locks.
func (s *Store) pace(f *file) {
	for left := maxDelay; left > 0; {
		delay := s.delay(f)
		if delay == 0 || !retry.Wait(s.writeback.quit, delay) {
			return
		}
		s.writeback.waited.Add(int64(delay))
		left -= delay
	}
}

// writebackLoop syncs the layers that flushes would have to sync. A failed sync makes its replica
// fail.
func (s *Store) writebackLoop() {
	w := &s.writeback
	defer close(w.done)
	for {
		select {
		case <-w.quit:
			return
		case <-w.kick:
		}
		if s.flushedPressure() >= writebackAt {
			s.syncInBackground(w.takeQueue(), func() {})
			retry.Wait(w.quit, leastDelay) // the rest of the backlog may be in syncs that flushes have begun
			retry.Wake(w.kick)
		}
	}
}

// syncInBackground syncs layers that no request waits for, and learns the speed of the disk from
// that. It is otherwise like syncEach. A rotating disk gets one file at a time, so that reads and
// flushes do not wait behind a long queue.
func (s *Store) syncInBackground(layers []*layer, progress func()) []error {
	w := &s.writeback
	before, begin := w.synced.get(), w.now()
	width, mode := 1, syncMode{lazy: s.journaling()}
	sync := func(l *layer) error { return s.syncRun(l, mode) }
	switch {
	case !w.fastDisk():
	case w.scattered(): // as in syncMany
		atOnce := func(l *layer) error { return s.syncPinned(l, nil, mode.lazy) }
		width, sync = manySyncs, func(l *layer) error { return s.covering(l, atOnce) }
	default:
		width, mode.stepwise = parallelSyncs-1, true
	}
	alone := func(l *layer) error { // a request that shared the run could be left with a dirty layer
		l.sync.running.Lock()
		defer l.sync.running.Unlock()
		return sync(l)
	}
	outcomes := s.syncEachBy(alone, layers, width, progress)
	w.learn(w.synced.get().minus(before), w.now()-begin)
	s.trimCache()
	return outcomes
}

// learn adjusts the limit after the disk has done some work in a time. The time may be due to the
// seeks or to the bytes. So the work proves a minimum of both, and lowers a limit only if it
// came about as close to that as to the other. Little work lowers nothing, because its time is
// mostly latency.
func (w *writeback) learn(done load, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	limit := w.limit.get()
	share, scale := done.share(limit), min(maxGrowth, float64(flushTime)/float64(max(took, 1)))
	adjust := func(limit, done, least, most int64) int64 {
		measured := int64(float64(done) * scale)
		switch {
		case measured >= limit:
			return min((limit+measured)/2, most) - limit
		case share < writebackAt/2 || float64(done)/float64(limit) < share/2:
			return 0
		}
		return max(int64(math.Sqrt(float64(limit)*float64(measured))), least) - limit
	}
	w.limit.add(load{adjust(limit.seeks, done.seeks, leastLimit.seeks, maxLimit.seeks), adjust(limit.bytes, done.bytes, leastLimit.bytes, maxLimit.bytes)})
}

// WritebackStats describes the writes that are not synced yet.
type WritebackStats struct {
	Bytes, Seeks           int64 // what the disk has to do for them
	LimitBytes, LimitSeeks int64 // what it does within the time that a flush should take
	Waited                 time.Duration
}

// Writeback returns the present backlog, and how long writes have waited for the disk in total.
func (s *Store) Writeback() WritebackStats {
	all, limit := s.writeback.all.get(), s.writeback.limit.get()
	return WritebackStats{Bytes: all.bytes, Seeks: all.seeks, LimitBytes: limit.bytes, LimitSeeks: limit.seeks, Waited: time.Duration(s.writeback.waited.Load())}
}
