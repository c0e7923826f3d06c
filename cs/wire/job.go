package wire

import (
	"sync"
	"time"

	"pstorage/cs/storeapi"
)

const (
	// maxHeld bounds the cost of a connection's jobs, including replies that the client has not
	// taken yet. One job is always allowed.
	maxHeld = 32 << 20
	// serverHeld is the cost of all jobs of a server from which tightHeld replaces maxHeld.
	serverHeld = 256 << 20
	tightHeld  = 1 << 20
)

// job is a request that is executed away from the connection's goroutine. It holds a copy of the
// request, and later its reply, until that was sent.
type job struct {
	sc       *serverConn
	req      request
	payload  []byte // only the sums if req.data is set
	data     []byte // the job's own memory for req.data; aligned to a page if it is large
	retained Buffer // buffer that has req.data
	w        work
	held     int
	only     bool // the connection had no other job when this one was made

	paced     bool       // the duration of the write is reported to Server.pace
	batch     writeBatch // a write and its followers
	followers []*job     // writes that are executed and answered with this one

	read  storeapi.QueuedRead // a read in the engine's queue
	began time.Duration       // when it was queued, since Server.born
}

var jobPool = sync.Pool{New: func() any { return new(job) }}

// delegate gives a request to a worker. If here is set, and the connection has no other job, it
// executes the request itself.
func (sc *serverConn) delegate(r *request, payload []byte, here bool) error {
	sc.submitPending()
	j, err := sc.awaitJob(r)
	if err != nil {
		return err
	}
	j.fill(payload)
	if here && j.only && !sc.pool.Tired() {
		return sc.pool.Blocking(j.run)
	}
	j.submit()
	return nil
}

// awaitJob returns a job for a request. If the connection is at its limit, awaitJob waits, so
// nothing more is read from it. A client that keeps to its windows rarely reaches the limit.
func (sc *serverConn) awaitJob(r *request) (*job, error) {
	if j := sc.newJob(r, maxHeld, false); j != nil {
		return j, nil
	}
	sc.submitPending()
	sc.commits.pass()
	if err := sc.send(); err != nil { // the client may wait for these replies
		return nil, err
	}
	if j := sc.newJob(r, maxHeld, true); j != nil {
		return j, nil
	}
	return nil, errOver
}

// newJob returns a job for a request. It returns nil if the connection's jobs would cost more than
// limit, and either wait is false or the session has ended.
func (sc *serverConn) newJob(r *request, limit int, wait bool) *job {
	cost := r.cost()
	sc.mu.Lock()
	defer sc.mu.Unlock()
	for !sc.mayHold(cost, limit) {
		if !wait || sc.ended.Load() {
			return nil
		}
		sc.shrunk.Wait()
	}
	return sc.addJob(r, cost)
}

func (sc *serverConn) mayHold(cost, limit int) bool {
	if sc.srv.heldBytes.Load() >= serverHeld {
		limit = tightHeld
	}
	held := int(sc.heldBytes.Load())
	return held == 0 || held+cost <= limit
}

// addJob counts a job and returns it. mu is held.
func (sc *serverConn) addJob(r *request, cost int) *job {
	if sc.jobs++; r.op.precedes() {
		sc.preceding++
	}
	sc.heldBytes.Add(int64(cost))
	sc.srv.heldBytes.Add(int64(cost))
	j := jobPool.Get().(*job)
	j.sc, j.req, j.held, j.only = sc, *r, cost, sc.jobs == 1
	return j
}

// fill copies the payload into the job. Of a large write, the end of the data may still be missing.
func (j *job) fill(payload []byte) {
	if j.req.isLargeWrite() {
		sums := 4 * int(j.req.sums)
		j.data = append(bufferFor(j.data, int(j.req.length)), payload[sums:]...)
		j.req.data, payload = j.data[:j.req.length], payload[:sums]
	}
	j.payload = append(bufferFor(j.payload, len(payload)), payload...)
}

// adopt adds a write to the job's batch, if it continues the batch.
func (j *job) adopt(next *job) bool {
	if !j.batch.take(j.sc, &next.req, next.payload, &j.w) {
		return false
	}
	j.followers = append(j.followers, next)
	j.paced = j.paced && next.paced && j.batch.bytes < largeWrite
	return true
}

// submit gives the job to the workers.
func (j *job) submit() { j.sc.srv.workers.submit(j.req.lane(), j) }

// run executes the job and sends its reply. If the session has ended, it does neither.
func (j *job) run() {
	switch {
	case j.paced:
		j.batch.executePaced(j.sc, 1)
	case len(j.batch.list) > 0:
		j.batch.execute(j.sc, 1)
	case !j.sc.ended.Load():
		j.execute()
	}
	for _, f := range j.followers { // their replies are in j.w
		f.applied()
		f.left()
	}
	clear(j.followers)
	j.followers = j.followers[:0]
	j.finish()
}

func (j *job) execute() {
	j.w.out = bufferFor(j.w.out, replySpace(&j.req))
	j.w.execute(j.sc, &j.req, j.payload, 1)
}

// finish counts the job as applied, and then sends its reply, if there is one. In this order, a
// client that waits for each reply before its next request has only one job at a time.
func (j *job) finish() { j.sc.finishJobs(j) }

// finishJobs is finish for several jobs, whose replies share a system call.
func (sc *serverConn) finishJobs(jobs ...*job) {
	for _, j := range jobs {
		j.applied()
	}
	o := sc.out
	o.mu.Lock()
	for _, j := range jobs {
		if len(j.w.out) > 0 && !o.dead {
			o.push(j.w.out, j)
		} else {
			j.left()
		}
	}
	o.flushUnlock()
}

// applied records that the request is not being applied any more.
func (j *job) applied() {
	sc := j.sc
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.jobs--; j.req.op.precedes() {
		sc.preceding--
	}
	sc.shrunk.Broadcast()
}

// left releases the job once its reply was sent, or never will be.
func (j *job) left() {
	sc, held := j.sc, int64(j.held)
	if j.retained != nil {
		j.retained.Release()
	}
	j.w.out, j.payload, j.data = recycle(j.w.out), recycle(j.payload), recycle(j.data)
	j.sc, j.req.data, j.retained, j.read.Dst, j.paced = nil, nil, nil, nil, false
	jobPool.Put(j)
	sc.srv.heldBytes.Add(-held)
	sc.mu.Lock()
	sc.heldBytes.Add(-held)
	sc.shrunk.Broadcast()
	sc.mu.Unlock()
}
