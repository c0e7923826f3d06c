package blockstore

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// minThrottleSleep lets a volume with a high limit start its requests in batches.
	minThrottleSleep = time.Millisecond
	// hurryInterval is how often waiting requests are checked for submitters that are in a hurry.
	hurryInterval = 100 * time.Millisecond
)

// throttle enforces a volume's limits on the requests of its users. Requests wait in one queue in
// the order of their arrival, so small ones cannot starve large ones. A waiting request has not
// started: it holds no range, has not passed the write gate, and does not count as stalled.
type throttle struct {
	on   atomic.Bool   // there is a limit; this is all that an unlimited volume reads
	wake chan struct{} // the limits have changed or are suspended, or the volume is being closed

	mu      sync.Mutex
	limits  limits
	queue   []throttled
	running bool  // a goroutine serves the queue
	resumes int64 // until this time, the limits are suspended

	delayed, nanoseconds atomic.Int64 // requests that had to wait, and for how long in all
}

// throttled is a request in the queue.
type throttled struct {
	*block.Request
	since int64
}

// setLimits applies the effective attributes of a grant or a renewal.
func (v *Volume) setLimits(a *metapb.Attributes) {
	t := &v.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	t.on.Store(t.limits.configure(a, v.c.now()))
	retry.Wake(t.wake)
}

// SuspendLimits lets all requests start without delay for a period. It is for a user that must wait
// for requests that it cannot mark with block.Hurrier.
func (v *Volume) SuspendLimits(period time.Duration) {
	t := &v.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resumes = max(t.resumes, v.c.now()+int64(period))
	retry.Wake(t.wake)
}

// exempt reports whether a request is never delayed. A flush covers only completed writes, so it
// may overtake the queue. A request without a length only probes the device.
func exempt(r *block.Request) bool { return r.Op == block.Flush || r.Length == 0 }

// submitLimited starts the requests that the limits allow now, and queues the others.
func (v *Volume) submitLimited(reqs []*block.Request) {
	t, now := &v.throttle, v.c.now()
	var few [32]*block.Request
	admitted := few[:0]
	t.mu.Lock()
	t.limits.refill(now)
	for _, r := range reqs {
		switch {
		case exempt(r), now < t.resumes:
			admitted = append(admitted, r)
		case len(t.queue) == 0 && t.limits.delay() == 0:
			t.limits.charge(len(r.Data))
			admitted = append(admitted, r)
		default:
			t.queue = append(t.queue, throttled{r, now})
			t.delayed.Add(1)
		}
	}
	if len(t.queue) > 0 && !t.running {
		t.running = true
		v.wg.Go(v.serveThrottled) // Close cannot be waiting for wg yet, since the queued requests are in flight
	}
	t.mu.Unlock()
	if len(admitted) > 0 {
		v.submit(admitted)
	}
}

// serveThrottled starts the queued requests when they are due, until the queue is empty.
func (v *Volume) serveThrottled() {
	t := &v.throttle
	timer := time.NewTimer(hurryInterval)
	defer timer.Stop()
	var due []*block.Request
	for checked, more := v.c.now(), true; more; {
		now := v.c.now()
		t.mu.Lock()
		t.limits.refill(now)
		due = t.takeDue(due[:0], now)
		var unwanted []*block.Request
		if ending := v.closed.Load() || v.lease.lost.Load() || now < t.resumes; ending || now-checked >= int64(hurryInterval) {
			unwanted = t.takeUnwanted()
			due, checked = t.takeHurried(due, now, ending), now
		}
		delay := t.limits.delay()
		more = len(t.queue) > 0
		t.running = more
		t.mu.Unlock()
		if len(unwanted) > 0 {
			v.failRequests(unwanted, block.ErrAbandoned)
		}
		if len(due) > 0 {
			v.submit(due)
		}
		if more {
			timer.Reset(min(max(delay, minThrottleSleep), hurryInterval))
			select {
			case <-timer.C:
			case <-t.wake:
			}
		}
	}
}

// takeDue moves the requests that the limits allow from the queue to due. mu is held.
func (t *throttle) takeDue(due []*block.Request, now int64) []*block.Request {
	for len(t.queue) > 0 && t.limits.delay() == 0 {
		due = append(due, t.release(t.queue[0], now))
		t.queue[0] = throttled{}
		t.queue = t.queue[1:]
	}
	return due
}

// takeUnwanted removes the requests that would skip the queue although their clients no longer wait
// for them. Otherwise a client could escape the limits by hanging up. mu is held.
func (t *throttle) takeUnwanted() (unwanted []*block.Request) {
	t.queue = slices.DeleteFunc(t.queue, func(q throttled) bool {
		drop := block.Hurried(q.Request) && block.Unwanted(q.Request)
		if drop {
			unwanted = append(unwanted, q.Request)
		}
		return drop
	})
	return unwanted
}

// takeHurried moves the requests whose submitters are in a hurry, or all, from the queue to due.
// Their debt is capped, or else the next connection could wait for minutes. mu is held.
func (t *throttle) takeHurried(due []*block.Request, now int64, all bool) []*block.Request {
	before := len(due)
	t.queue = slices.DeleteFunc(t.queue, func(q throttled) bool {
		hurried := all || block.Hurried(q.Request)
		if hurried {
			due = append(due, t.release(q, now))
		}
		return hurried
	})
	if len(due) > before {
		t.limits.limitDebt()
	}
	return due
}

func (t *throttle) release(q throttled, now int64) *block.Request {
	t.limits.charge(len(q.Data))
	t.nanoseconds.Add(max(now-q.since, 0))
	return q.Request
}
