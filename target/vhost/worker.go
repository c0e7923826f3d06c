package vhost

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
	"pstorage/cs/wire/polling"
	"pstorage/internal/retry"
)

var errHalted = errors.New("the queue has stopped")

// worker takes requests from a queue and submits them, until it is halted. It is also the completer
// of those requests.
type worker struct {
	queue   *queue
	kick    syscall.RawConn
	team    handoff.Team
	halting atomic.Bool
	done    chan struct{}

	// Used by the goroutine of the team that takes requests.
	readyFunc func(uintptr) bool
	awake     polling.Reader
	batch     []*block.Request // to submit
	refused   []*block.Request // have their result already
	inflight  int              // requests of the queue, including these
	starved   bool             // the next request exceeds the budget
	finished  bool             // no request will be taken any more
}

func startWorker(q *queue) (*worker, error) {
	kick, err := q.kick.SyscallConn()
	if err != nil {
		return nil, err
	}
	if err := q.kick.SetReadDeadline(time.Time{}); err != nil {
		return nil, errors.Join(errProtocol, err) // it is no eventfd
	}
	w := &worker{queue: q, kick: kick, done: make(chan struct{})}
	w.readyFunc = w.ready
	go func() {
		defer close(w.done)
		if err := w.team.Run(w.turn); !errors.Is(err, errHalted) {
			q.session.fail(err)
		}
	}()
	return w, nil
}

// halt has the worker end, once it has submitted the requests of an earlier process.
func (w *worker) halt() {
	w.halting.Store(true)
	_ = w.queue.kick.SetReadDeadline(time.Unix(1, 0)) // startWorker has checked that this works
	retry.Wake(w.queue.wake)
}

// turn waits for requests and submits them as one batch.
func (w *worker) turn() error {
	s := w.queue.session
	// The runtime's poller is edge-triggered and sees each kick, so the eventfd is never read.
	if err := w.kick.Read(w.readyFunc); errors.Is(err, os.ErrDeadlineExceeded) {
		w.poll(false)
	} else if err != nil {
		return err
	}
	if len(w.refused) > 0 {
		w.Complete(w.refused)
	}
	switch {
	case len(w.batch) > 0:
		w.team.Open(w.inflight == 1)
		s.volume.submit(w.batch)
		return w.team.Work()
	case w.finished:
		return errHalted
	case w.starved:
		w.awaitMemory()
	}
	return nil
}

// awaitMemory waits until a request of the connection completes. The first call only announces the
// wait, so that the budget is checked once more before it.
func (w *worker) awaitMemory() {
	s := w.queue.session
	if !s.starved.Swap(true) {
		retry.Wake(w.queue.wake)
	}
	select {
	case <-w.queue.wake:
	case <-s.ctx.Done():
	}
}

// ready reports whether the worker has anything to do, and otherwise asks for a kick. If the guest
// has all its answers, the worker first stays awake for a moment, which spares the guest the kick.
func (w *worker) ready(uintptr) bool {
	found := w.poll(false)
	for !found && w.inflight == 0 && w.awake.Again() {
		found = w.poll(false)
	}
	if found = found || w.poll(true); found {
		w.awake.Came()
	}
	return found
}

// poll takes the available requests, and reports whether the worker has anything to do.
func (w *worker) poll(wantKick bool) bool {
	q := w.queue
	w.batch, w.refused, w.starved = w.batch[:0], w.refused[:0], false
	accessible := q.session.access(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := w.fill(wantKick); err != nil {
			q.disable(err)
		}
		w.inflight = q.inflight
		w.finished = q.broken || w.halting.Load() && len(q.replay) == 0
	})
	if !accessible { // the data of the last write may be incomplete
		w.batch, w.refused, w.finished = nil, append(w.refused, w.batch...), true
	}
	return len(w.batch)+len(w.refused) > 0 || w.starved || w.finished
}

// fill fills the batch. The caller holds queue.mu.
func (w *worker) fill(wantKick bool) error {
	q, now := w.queue, time.Now()
	for bytes := int64(0); bytes < batchBytes && !q.broken; {
		if w.halting.Load() && len(q.replay) == 0 {
			break
		}
		t, ok, err := q.next(wantKick)
		if !ok {
			return err
		}
		r := requests.Get().(*request)
		r.ticket, r.started, r.Done, r.Owner = t, now, w, r
		if err := r.walk(&q.session.memory, q.ring.table, t.head); err != nil {
			r.free()
			return err
		}
		if w.starved = !w.admit(r); w.starved {
			r.free()
			break
		}
		bytes += r.dataSize()
	}
	return nil
}

// admit parses a request and takes it off the ring, unless it exceeds the budget.
func (w *worker) admit(r *request) bool {
	s := w.queue.session
	r.Err = r.parse(&s.memory)
	if r.cost = r.footprint(); !s.budget.take(r.cost) {
		return false
	}
	// From here on, the request has to be completed even if guest memory faults.
	w.refused = append(w.refused, &r.Request)
	w.queue.take(r.ticket)
	if r.Err == nil {
		r.Err = r.load(&s.memory)
	}
	if r.Err == nil {
		if block.Modifies(&r.Request) {
			r.Flags |= s.writeFlags()
		}
		w.batch, w.refused = append(w.batch, &r.Request), w.refused[:len(w.refused)-1]
	}
	return true
}
