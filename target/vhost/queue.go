package vhost

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Reasons to stop a queue.
var (
	errOverrun = errors.New("the available ring has more requests than entries")
	errReused  = errors.New("a descriptor was reused while its request was in flight")
)

// queue is one virtqueue of a connection.
type queue struct {
	session *session
	index   int

	// Used only by the goroutine that reads messages.
	kick    *os.File // nil: the ring is stopped
	enabled bool
	worker  *worker // nil: none takes requests
	started bool    // the ring has started, and was not drained since
	known   bool    // it has started before on this connection

	// Guarded by session.mu.
	ring        ring
	record      record
	call, alarm int           // eventfds for interrupts and for errors; -1: none
	wake        chan struct{} // memory was released, or the worker has to end; never replaced

	mu            sync.Mutex
	nextAvailable uint16
	nextUsed      uint16
	sequence      uint64   // of the newest request
	submitted     []uint64 // by head: the sequence number of a request that has not completed, or 0
	inflight      int      // number of those requests
	replay        []ticket // requests of an earlier process that have to be submitted again
	answered      []usedEntry
	broken        bool
}

// start prepares a stopped ring, and reports whether the guest has used it before. The caller is
// within session.change.
func (q *queue) start() (used bool, err error) {
	s, r := q.session, &q.ring
	q.broken, q.replay, q.answered, q.submitted = false, nil, nil, make([]uint64, r.size)
	if r.locate(&s.memory); !r.mapped() {
		return false, errRingAddress
	}
	if q.record, err = s.inflight.record(q.index, r.size); err != nil {
		return false, err
	}
	q.nextUsed = r.usedIndex()
	r.storeUsed(0, 0)              // another back end may have left kicks disabled
	r.markUsed(0, len(r.usedRing)) // an earlier process may have ended before it logged a change
	if q.record.state() == recordStopped {
		q.record.begin(q.nextUsed)
		return q.nextUsed != 0, nil
	}
	if q.replay, err = q.record.unanswered(r, q.nextUsed); err != nil {
		return true, err
	}
	// The hypervisor knows only the used index, but requests complete out of order.
	q.nextAvailable = q.nextUsed + uint16(len(q.replay))
	for _, t := range q.replay {
		q.sequence = max(q.sequence, t.sequence)
	}
	return true, nil
}

// next returns the next request without taking it. With wantKick, it asks the guest for a kick
// before it reports that there is none. The caller holds q.mu.
func (q *queue) next(wantKick bool) (t ticket, ok bool, err error) {
	r := &q.ring
	if !r.mapped() {
		return t, false, errRingAddress
	}
	if len(q.replay) > 0 {
		return q.replay[0], true, nil
	}
	available := r.availableIndex()
	if available == q.nextAvailable && wantKick && q.session.has(featureEventIndex) {
		r.requestKick(available)
		available = r.availableIndex()
	}
	if available == q.nextAvailable {
		return t, false, nil
	}
	if available-q.nextAvailable > r.size || q.nextAvailable-q.nextUsed >= r.size {
		return t, false, errOverrun
	}
	t = ticket{head: r.availableHead(q.nextAvailable), sequence: max(q.sequence+1, 1)}
	if t.head >= r.size {
		return t, false, errIndex
	}
	if q.submitted[t.head] != 0 {
		return t, false, errReused
	}
	return t, true, nil
}

// take takes the request that next has returned. The caller holds q.mu.
func (q *queue) take(t ticket) {
	q.submitted[t.head] = t.sequence
	q.inflight++
	if len(q.replay) > 0 {
		q.replay = q.replay[1:]
		return
	}
	q.nextAvailable++
	q.sequence = t.sequence
	q.record.setSequence(t.head, t.sequence)
}

// disable stops a queue whose ring is malformed. Closing the connection would not help, because the
// hypervisor would reconnect with the same ring. The caller holds q.mu or is within session.change.
func (q *queue) disable(cause error) {
	q.broken, q.replay = true, nil
	q.session.socket.reportBrokenQueue(q.index, cause)
	signal(q.alarm)
}

// idle reports whether the device has no request of the queue.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inflight == 0
}

// signal increments an eventfd, if there is one.
func signal(fd int) {
	if fd >= 0 {
		one := [8]byte{1}
		_, _ = unix.Write(fd, one[:]) // a full counter is a pending signal
	}
}
