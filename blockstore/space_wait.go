package blockstore

import (
	"errors"
	"slices"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// Writes that find no space wait for it, for up to OpenOptions.RoomWait. If too few replicas have
// space for a fragment, it waits without a call in flight, and keeps its range locked (R3), as some
// replicas may have applied it. From time to time the client sends it again, whole and to all
// members, which is harmless however often it happens. So a request is acknowledged only when all
// of it has found space, while reads, flushes, overwrites and writes to other ranges go on. The
// fragments of a request wait independently: otherwise two requests could wait for ranges that the
// other one has locked.
//
// A waiting fragment does not hold up a snapshot (R11; snapshot_quiesce.go). The client reconciles
// the replicas in the fragment's range, and sends the fragment again only in the next layer. The
// snapshot may contain a part of it, as of any unacknowledged write, but the same part on all
// replicas.
//
// A client that must not see an error waits outside the volume, where it locks no range: it repeats
// the write after each failure (space_retried.go).
const (
	spaceRetryInterval = 500 * time.Millisecond // pause between attempts, unless a write has found space
	spaceRetryBytes    = 4 << 20                // sent in one attempt
	shortageMemory     = time.Minute            // a shortage ends when no write has met it for so long
)

// spaceWaits holds the writes of a volume that wait for space. The time that writes may wait counts
// from the beginning of the shortage. So a write that comes after that time is sent only once more,
// and fails if there is still no space.
type spaceWaits struct {
	v       *Volume
	retried retriedWrites

	mu          sync.Mutex
	queue       []*request    // with waiting fragments, in the order in which they came
	waiting     int           // requests that have found no space, whether they wait or are being sent again
	reconciling int           // snapshots that are reconciling the waiting fragments' ranges; none is sent again meanwhile
	running     bool          // loop is running
	wake        chan struct{} // there may be space, or the requests have to fail

	firstFull, lastFull int64 // when a write first and last found no space; 0: there is space
}

// wait puts a fragment that has found no space in the queue, if its request may wait. ch.mu is
// held.
func (s *spaceWaits) wait(b *batch, f *fragment) bool {
	v := s.v
	r := f.q.r
	isUserWrite := f.write && r.Flags&internal == 0
	if !isUserWrite || !errors.Is(f.err, block.ErrNoSpace) || v.closed.Load() || v.lease.lost.Load() {
		return false
	}
	limit := v.opt.RoomWait
	if r.Flags&block.RetriesNoSpace != 0 {
		limit = min(limit, maxRetriedWait)
		s.retried.refused(r.Offset, b.now)
	}
	if limit <= 0 || !s.add(f, f.ch.startOf(f), b.now, int64(limit)) {
		return false
	}
	s.startLoop()
	v.gate.signalIfShut()
	v.warner.warn(v.log, "cluster is out of space; writes are waiting")
	return true
}

// startOf returns when the user's request that a fragment belongs to began. ch.mu is held.
func (ch *chunkState) startOf(f *fragment) int64 {
	for i := range ch.active {
		if l := ch.active[i].owner; f.rangeLocked && l.kind == kindLock && l.span.conflicts(&f.span) {
			return l.q.firstLock.start
		}
	}
	return f.q.start
}

// add queues a fragment, unless its request has waited long enough, for space or for other
// requests.
func (s *spaceWaits) add(f *fragment, started, now, wait int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastFull == 0 || now-s.lastFull > int64(shortageMemory) {
		s.firstFull = now
	}
	s.lastFull = now
	q := f.q
	switch {
	case q.spaceDeadline == 0 && now-started >= wait:
		return false
	case q.spaceDeadline == 0:
		q.spaceDeadline = max(min(s.firstFull, started)+wait, now+1)
		s.waiting++
	case now >= q.spaceDeadline:
		return false
	}
	f.err, f.parkedAt, f.failure = nil, 0, 0
	if q.waitingForSpace.head == nil {
		s.queue = append(s.queue, q)
	}
	q.waitingForSpace.push(f)
	q.waitingCount++
	return true
}

// done removes a completed request that had found no space.
func (s *spaceWaits) done(q *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.spaceDeadline = 0
	if s.waiting--; q.err.Load() == nil {
		s.firstFull, s.lastFull = 0, 0
		s.retryNow()
	}
}

// retryNow has the waiting fragments sent again now.
func (s *spaceWaits) retryNow() {
	retry.Wake(s.wake)
}

// startLoop starts the goroutine that sends waiting fragments again, if it is not running. It ends
// when none is left.
func (s *spaceWaits) startLoop() {
	v := s.v
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.running {
		s.running = true
		v.wg.Go(s.loop)
	}
}

func (s *spaceWaits) loop() {
	v := s.v
	t := time.NewTicker(spaceRetryInterval)
	defer t.Stop()
	for more := true; more; {
		select {
		case <-t.C:
		case <-s.wake:
		case <-v.ctx.Done(): // no fragment waits any more then
		}
		for _, r := range s.takeRetries() {
			s.retry(r)
		}
		s.mu.Lock()
		s.running = len(s.queue) > 0
		more = s.running
		s.mu.Unlock()
	}
}

// spaceRetry is a request's waiting fragments, to be sent again or, with err, to fail.
type spaceRetry struct {
	fragments fragmentList
	err       error
}

// takeRetries chooses the fragments to send again, in the order in which they came and at most
// spaceRetryBytes at a time. Requests whose time is over are all sent once more. While a snapshot
// holds writes back, all fragments stay in the queue.
func (s *spaceWaits) takeRetries() (out []spaceRetry) {
	v := s.v
	now, left := v.c.now(), int64(spaceRetryBytes)
	over := v.lease.lost.Load() || v.shut.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reconciling > 0 || v.gate.isShut() && !over {
		return nil
	}
	stay := s.queue[:0]
	for _, q := range s.queue {
		var err error
		switch {
		case over, v.closed.Load(), q.err.Load() != nil:
			err = s.endError()
		case block.Hurried(q.r) && block.Unwanted(q.r): // an abort or a handover waits for it
			err = block.ErrAbandoned
		case now >= q.spaceDeadline:
		case left <= 0:
			stay = append(stay, q)
			continue
		default:
			left -= q.r.Length
		}
		out = append(out, spaceRetry{q.waitingForSpace, err})
		q.waitingForSpace, q.waitingCount = fragmentList{}, 0
	}
	clear(s.queue[len(stay):])
	s.queue = stay
	return out
}

// endError returns the error of requests that may not wait any longer.
func (s *spaceWaits) endError() error {
	v := s.v
	if v.lease.lost.Load() {
		return block.ErrLostLease
	}
	return block.ErrNoSpace
}

func (s *spaceWaits) retry(r spaceRetry) {
	v := s.v
	b := v.newBatch()
	for f := r.fragments.pop(); f != nil; f = r.fragments.pop() {
		ch := f.ch
		var ready fragmentList
		ch.mu.Lock()
		if r.err == nil {
			ready.push(f)
		} else {
			f.err = v.on(ch, r.err)
			v.reconcileRange(ch, f)
			v.finishFragment(b, ch, f, &ready)
		}
		v.issueAll(b, ch, &ready)
		ch.mu.Unlock()
	}
	v.finishBatch(b)
}

// reconcile has the replicas reconciled in the ranges of waiting fragments, before a new layer
// begins. None of these fragments is sent again before the gate opens.
func (s *spaceWaits) reconcile() {
	v := s.v
	s.mu.Lock()
	s.reconciling++
	list := slices.Clone(s.queue)
	s.mu.Unlock()
	for _, q := range list {
		for f := q.waitingForSpace.head; f != nil; f = f.next {
			f.ch.mu.Lock()
			v.reconcileRange(f.ch, f)
			f.ch.mu.Unlock()
		}
	}
	s.mu.Lock()
	s.reconciling--
	s.mu.Unlock()
}

// count returns how many requests have found no space. A write that will be repeated is in both
// numbers while it waits here, so they are not added.
func (s *spaceWaits) count() int {
	retried := s.retried.count(s.v.c.now())
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.waiting, retried)
}

// WaitsForSpace reports whether a write to the volume waits for space.
func (v *Volume) WaitsForSpace() bool { return v.spaceWaits.count() > 0 }

// StopWaitingForSpace makes those of the requests that wait for space now fail with
// block.ErrNoSpace, unless their next attempt succeeds. It misses a request that is being sent, so
// the caller repeats it until the requests are complete.
func (v *Volume) StopWaitingForSpace(requests []*block.Request) {
	s, now := &v.spaceWaits, v.c.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queue {
		if slices.Contains(requests, q.r) {
			q.spaceDeadline = max(now, 1)
			s.retryNow()
		}
	}
}
