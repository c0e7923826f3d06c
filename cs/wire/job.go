package wire

// job is a request that a worker executes: a copy of the request, and later its reply, until that
// was sent.
type job struct {
	sc       *serverConn
	req      request
	payload  []byte
	copied   []byte // copy of req.data
	retained Buffer // buffer that has req.data
	w        work
	held     int
	only     bool // no other request of the connection was with a worker when this one was made
}

// delegate gives a request to a worker. If here is set, and no worker has another request of the
// connection, it executes the request itself. If workers have as many requests of the connection as
// allowed, delegate waits, so nothing more is read from the connection.
func (sc *serverConn) delegate(r *request, payload []byte, here bool) error {
	j := sc.newJob(r, false)
	if j == nil {
		if err := sc.send(); err != nil { // the client may wait for these replies
			return err
		}
		if j = sc.newJob(r, true); j == nil {
			return errOver
		}
	}
	j.payload = append(j.payload, payload...)
	if here && j.only && !sc.pool.Tired() {
		return sc.pool.Blocking(j.run)
	}
	sc.srv.startWorker(j)
	return nil
}

// newJob returns a job with buffers for the request's payload and its reply; nil: the connection
// has reached its limits, or has ended.
func (sc *serverConn) newJob(r *request, wait bool) *job {
	need := int(r.payload) + replySpace(r)
	j := sc.placeFor(r, need, wait)
	if j != nil {
		j.req, j.held = *r, need
		j.payload, j.w.out = bufferFor(j.payload, int(r.payload)-len(r.data)), bufferFor(j.w.out, replySpace(r))
	}
	return j
}

// placeFor counts a job that needs so many bytes, and returns an unused one.
func (sc *serverConn) placeFor(r *request, need int, wait bool) (j *job) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	for sc.jobs >= maxJobs || sc.heldBytes > 0 && sc.heldBytes+need > maxHeld {
		if !wait || sc.ended.Load() {
			return nil
		}
		sc.shrunk.Wait()
	}
	if sc.jobs++; r.op.precedes() {
		sc.preceding++
	}
	sc.heldBytes += need
	if n := len(sc.free); n > 0 {
		j, sc.free = sc.free[n-1], sc.free[:n-1]
	} else {
		j = &job{sc: sc}
	}
	j.only = sc.jobs == 1
	return j
}

// run executes the job on a worker and sends its reply.
func (j *job) run() {
	j.execute(1)
	j.finish()
}

// execute executes the request, unless the session has ended; then it gets no reply.
func (j *job) execute(standsFor int) {
	if !j.sc.ended.Load() {
		j.w.execute(j.sc, &j.req, j.payload, standsFor)
	}
}

// finish counts the job as applied, and then sends its reply, if there is one. In this order, a
// client that waits for each reply before its next request has only one job at a time.
func (j *job) finish() {
	j.applied()
	o := j.sc.out
	o.mu.Lock()
	queued := len(j.w.out) > 0 && !o.dead
	if queued {
		o.push(j.w.out, j)
	}
	o.flushUnlock()
	if !queued {
		j.left()
	}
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

// left releases the job's memory once its reply was sent, or never will be.
func (j *job) left() {
	sc := j.sc
	j.w.out, j.payload, j.copied, j.req.data = recycle(j.w.out), recycle(j.payload), recycle(j.copied), nil
	if j.retained != nil {
		j.retained.Release()
		j.retained = nil
	}
	sc.mu.Lock()
	sc.heldBytes -= j.held
	if len(sc.free) < maxJobs {
		sc.free = append(sc.free, j)
	}
	sc.shrunk.Broadcast()
	sc.mu.Unlock()
}
