package wire

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"pstorage/cs/wire/handoff"
)

// queueLeast is the least length of a write that the queue's own goroutine does. Smaller writes
// take the connection. There they are gathered and answered together, which saves more than their
// frames and copies cost.
const queueLeast = 32 << 10

// queueHeld is the cost of the session's jobs up to which the queue accepts writes. Further ones
// take the connection, whose windows keep one volume from using up the session's memory.
const queueHeld = 8 << 20

// writeQueue does writes of a client in the server's own process that need not wait for a disk,
// without frames. The writes of one call of Send are a batch (writeTask). The goroutine that reads
// the user's connection does it (handoff.Team), or else the queue's own goroutine.
//
// The queue retains the data, or copies them when they are sent. So it can hand calls back at any
// time, even while a disk does not answer.
type writeQueue struct {
	sc   *serverConn
	base time.Time
	pool handoff.Team // does the tasks that were passed on

	mu     sync.Mutex
	wake   sync.Cond    // signals tasks for run, or the end of the queue
	passed []*writeTask // tasks for run, the oldest first
	under  []*writeTask // unfinished tasks, the oldest first
	free   []*writeTask
	count  uint32 // writes so far
	over   bool
}

// writeTask is a batch of writes in progress.
type writeTask struct {
	queue  *writeQueue
	list   []passing     // guarded by queue.mu against queue.end once the task has begun
	paced  bool          // the duration of a task on a worker is reported to Server.pace
	first  uint32        // number of the first write
	sent   time.Duration // since queue.base
	writes writeBatch
	done   []*Call
}

// passing is a write in progress.
type passing struct {
	job  *job  // nil: the write has moved to another task
	call *Call // nil: it was handed back
}

var _ handoff.Work = (*writeTask)(nil)

func newWriteQueue(sc *serverConn) *writeQueue {
	l := &writeQueue{sc: sc, base: time.Now()}
	l.wake.L = &l.mu
	return l
}

// take accepts the calls that the queue can do, moves them to the front, and returns their number.
func (l *writeQueue) take(calls []*Call) (taken int) {
	var e *writeTask
	for i, call := range calls {
		j := l.job(call)
		if j == nil {
			continue
		}
		if e == nil {
			e = l.task()
		}
		e.list = append(e.list, passing{j, call})
		calls[taken], calls[i] = call, calls[taken]
		taken++
	}
	if e != nil {
		e.begin(calls[0].Team)
	}
	return taken
}

// job makes a job for a write. It returns nil if the call has to take the connection.
func (l *writeQueue) job(call *Call) *job {
	if call.Op != OpWrite || call.Length < queueLeast && !call.Team.Willing() || !call.valid() {
		return nil
	}
	r := call.request(0)
	if !r.isPlainWrite() || !l.sc.srv.isReady(&r, r.length) || l.sc.srv.pace.slow(r.chunk.File) {
		return nil
	}
	r.data, r.summed = call.Data, true
	j := l.sc.newJob(&r, queueHeld, false)
	if j == nil {
		return nil
	}
	j.payload = appendSums(j.payload, call.Sums)
	if call.Buffer != nil {
		j.retained = call.Buffer
		j.retained.Retain()
	} else {
		j.data = append(bufferFor(j.data, len(call.Data)), call.Data...)
		j.req.data = j.data
	}
	return j
}

// run does the tasks that were passed on, until the queue has ended and none is left. A task that
// takes long does not hold up the others, which may be of other volumes.
func (l *writeQueue) run() {
	_ = l.pool.Run(func() error {
		e := l.next()
		if e == nil {
			return errOver
		}
		return l.pool.Blocking(e.Do)
	})
}

func (l *writeQueue) next() (e *writeTask) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.passed) == 0 {
		if l.over && len(l.under) == 0 {
			return nil
		}
		l.wake.Wait()
	}
	e = l.passed[0]
	l.passed = slices.Delete(l.passed, 0, 1)
	return e
}

// task returns an empty task.
func (l *writeQueue) task() *writeTask {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.free); n > 0 {
		e := l.free[n-1]
		l.free = l.free[:n-1]
		return e
	}
	return &writeTask{queue: l}
}

// begin gives the task to the pool or, if that accepts none, to the queue's own goroutine.
func (e *writeTask) begin(pool *handoff.Team) {
	l := e.queue
	l.mu.Lock()
	e.first, e.sent = l.count, time.Since(l.base)
	l.count += uint32(len(e.list))
	l.under = append(l.under, e)
	over := l.over
	l.mu.Unlock()
	switch {
	case over:
		e.finish()
	case !pool.Take(e):
		e.Pass()
	}
}

// Pass implements handoff.Work: the queue's own goroutine does the task.
func (e *writeTask) Pass() {
	l := e.queue
	l.mu.Lock()
	defer l.mu.Unlock()
	l.passed = append(l.passed, e)
	l.wake.Signal()
}

// Do implements handoff.Work: it does the writes, and hands their calls back. Batches that may wait
// for the disk go to workers instead.
func (e *writeTask) Do() {
	sc := e.queue.sc
	for i := 0; i < len(e.list); {
		standsFor := 0
		if (e.first+uint32(i))%sampleInterval == 0 {
			standsFor = sampleInterval
		}
		n := e.takeBatch(i)
		if e.writes.bytes >= largeWrite || sc.srv.pace.slow(e.list[i].job.req.chunk.File) {
			e.delegate(e.list[i : i+n])
		} else {
			e.writes.executePaced(sc, standsFor)
		}
		i += n
	}
	e.finish()
}

// takeBatch adds a write to the batch, with those that follow it, and returns their number.
func (e *writeTask) takeBatch(i int) (n int) {
	for ; i+n < len(e.list); n++ {
		if j := e.list[i+n].job; !e.writes.take(e.queue.sc, &j.req, j.payload, &j.w) {
			break
		}
	}
	return n
}

// delegate moves the batch, which consists of the given writes, to a new task for a worker.
func (e *writeTask) delegate(writes []passing) {
	l, lane := e.queue, writes[0].job.req.lane()
	to := l.task()
	to.writes, e.writes = e.writes, to.writes
	to.sent, to.paced = e.sent, to.writes.bytes < largeWrite
	l.mu.Lock()
	to.list = append(to.list, writes...)
	clear(writes)
	l.under = slices.Insert(l.under, slices.Index(l.under, e), to)
	l.mu.Unlock()
	l.sc.srv.workers.submit(lane, to)
}

// run implements task for a batch that was delegated.
func (e *writeTask) run() {
	if e.paced {
		e.writes.executePaced(e.queue.sc, 1)
	} else {
		e.writes.execute(e.queue.sc, 1)
	}
	e.finish()
}

func (e *writeTask) finish() {
	l := e.queue
	l.mu.Lock()
	e.list = slices.DeleteFunc(e.list, func(p passing) bool { return p.job == nil })
	l.mu.Unlock()
	for i := range e.list {
		e.list[i].job.applied()
	}
	l.mu.Lock()
	for _, p := range e.list {
		if p.call != nil {
			p.job.answer(p.call)
			e.done = append(e.done, p.call)
		}
	}
	l.under = slices.DeleteFunc(l.under, func(o *writeTask) bool { return o == e })
	if l.over {
		l.wake.Signal()
	}
	l.mu.Unlock()
	for _, p := range e.list {
		p.job.left()
	}
	HandBack(e.done)
	clear(e.list)
	clear(e.done)
	e.list, e.done = e.list[:0], e.done[:0]
	l.mu.Lock()
	l.free = append(l.free, e)
	l.mu.Unlock()
}

// end completes the calls of unfinished tasks with an error, and accepts no more.
func (l *writeQueue) end(err error) {
	l.mu.Lock()
	l.over = true
	var left []*Call
	for _, e := range l.under {
		for i := range e.list {
			if call := e.list[i].call; call != nil {
				call.Err = err
				left = append(left, call)
				e.list[i].call = nil
			}
		}
	}
	l.wake.Signal()
	l.mu.Unlock()
	HandBack(left)
}

// oldest returns the age of the oldest call, or 0.
func (l *writeQueue) oldest() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.under) == 0 {
		return 0
	}
	return time.Since(l.base) - l.under[0].sent
}

// answer fills in a call of this process from the job's reply. Without a reply, the session has
// ended.
func (j *job) answer(call *Call) {
	call.Err, call.Status, call.Aux0, call.Aux1 = nil, OK, 0, 0
	var r reply
	if len(j.w.out) == 0 {
		call.Err = fmt.Errorf("%w: %v: %w", ErrConn, inProcessAddr{}, errOver)
	} else if err := r.get(j.w.out); err != nil {
		call.Err = fmt.Errorf("%w: %v: %w", ErrConn, inProcessAddr{}, err)
	} else {
		call.Status, call.Aux0, call.Aux1 = r.status, r.aux0, r.aux1
	}
}

// HandBack completes calls. Consecutive calls with the same Completer are passed to it together.
func HandBack(calls []*Call) {
	for len(calls) > 0 {
		same := 1
		for same < len(calls) && calls[same].Done == calls[0].Done {
			same++
		}
		calls[0].Done.CompleteCalls(calls[:same])
		calls = calls[same:]
	}
}
