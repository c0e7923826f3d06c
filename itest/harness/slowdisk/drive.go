package slowdisk

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	capacity       = 16 << 30
	seekTime       = 8 * time.Millisecond // includes the rotational delay
	bytesPerSecond = 150e6
	// batchTime is how long the drive continues with requests that need no seek while a request in
	// the other direction waits.
	batchTime = 2 * seekTime
	// nowhere is a head position from which every request needs a seek.
	nowhere = capacity
)

// request is a read or a write that waits for the head.
type request struct {
	id             uint64
	write          bool
	offset, length int64
	arrived        time.Time
}

// drive models a rotating disk with one head and no cache, together with its I/O scheduler. The
// kernel's scheduler has no effect, because a loop device accepts all requests immediately.
type drive struct {
	slow   atomic.Bool
	synced atomic.Bool // A cache flush has arrived since the last request.

	queue   []request // in order of arrival
	head    int64
	writing bool
	batch   time.Duration // the time spent since the direction last changed
	idleAt  time.Time     // when the last request ends
}

func transferTime(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / bytesPerSecond * float64(time.Second))
}

// accessTime returns how long the head takes to reach a request. It passes over a short gap instead
// of seeking.
func (d *drive) accessTime(r request) time.Duration {
	if r.offset < d.head {
		return seekTime
	}
	return min(seekTime, transferTime(r.offset-d.head))
}

// choose returns the index of the next request. Reads and writes alternate in batches, so that
// neither starves, as with the kernel's deadline scheduler.
func (d *drive) choose() int {
	same := slices.IndexFunc(d.queue, func(r request) bool { return r.write == d.writing })
	other := slices.IndexFunc(d.queue, func(r request) bool { return r.write != d.writing })
	if same < 0 || other >= 0 && (d.batch >= batchTime || d.accessTime(d.queue[same]) == seekTime) {
		return other
	}
	return same
}

// next removes a request from the queue, which must not be empty, and returns when it completes.
// That time follows from the previous request's, so late timers do not add up.
func (d *drive) next() (r request, done time.Time) {
	if d.synced.Swap(false) {
		d.head = nowhere // The platter has turned past the next sector.
	}
	i := d.choose()
	r = d.queue[i]
	d.queue = slices.Delete(d.queue, i, i+1)
	if r.write != d.writing {
		d.writing, d.batch = r.write, 0
	}
	if r.arrived.After(d.idleAt) {
		d.idleAt = r.arrived
	}
	if d.slow.Load() {
		took := d.accessTime(r) + transferTime(r.length)
		d.idleAt, d.batch = d.idleAt.Add(took), d.batch+took
	}
	d.head = r.offset + r.length
	return r, d.idleAt
}
