package wire

import (
	"syscall"

	"pstorage/cs/chunk"
)

const (
	// largeWrite is the length from which a write or a batch goes to a worker. The engine may write
	// it to the disk directly, and copying it takes long enough to be worth another processor.
	largeWrite = 128 << 10
	// largeLookahead is how much the server receives after a large write. It covers the header and
	// the sums of the next one, whose data would otherwise have to be copied.
	largeLookahead = RequestSize + 4*(MaxData/chunk.BlockSize+1)
)

// inlineWrite is the memory with which the connection's goroutine writes to the page cache. It is
// separate from the connection's because a relieved goroutine keeps it.
type inlineWrite struct {
	sc        *serverConn
	batch     writeBatch
	w         work
	standsFor int
	file      uint64
	job       *job // accounts for the write once its goroutine was relieved
}

// Do implements handoff.Section.
func (x *inlineWrite) Do() { x.batch.executePaced(x.sc, x.standsFor) }

// Relieved implements handoff.Section. The write keeps the receive buffer, which holds its data.
// From now on it counts as a job, so a newer session waits for it (R2session).
func (x *inlineWrite) Relieved() {
	sc := x.sc
	sc.srv.pace.stalled(x.file)
	sc.mu.Lock()
	x.job = sc.addJob(&request{op: OpWrite}, len(sc.in.buf))
	sc.mu.Unlock()
	sc.in.replace()
	sc.writing = &inlineWrite{sc: sc}
}

// isPlainWrite reports whether the request is a write that is answered without a sync.
func (r *request) isPlainWrite() bool { return r.op == OpWrite && r.flags&FlagSync == 0 }

// isReady reports whether the engine expects a write of length bytes, from r on, not to wait.
func (s *Server) isReady(r *request, length uint32) bool {
	return s.ready == nil || s.ready.Ready(r.chunk, r.layer, r.offset, length)
}

// write executes a plain write, together with the adjacent ones that follow it in the buffer. It
// gives them to a worker if they may wait.
func (sc *serverConn) write(r *request, payload []byte) error {
	x := sc.writing
	sc.takeBatch(r, payload)
	quick := x.batch.bytes < largeWrite && sc.srv.isReady(r, x.batch.bytes)
	if !quick || sc.srv.pace.slow(r.chunk.File) || sc.heldBytes.Load() >= maxHeld {
		return sc.delegateBatch(&x.batch, quick)
	}
	sc.submitPending()
	x.standsFor, x.file = sc.sample(), r.chunk.File
	if err := sc.pool.Enter(x); err != nil {
		x.job.w.out = append(x.job.w.out, x.w.out...)
		x.job.finish()
		return err
	}
	sc.inline.out = append(sc.inline.out, x.w.out...)
	x.w.out = x.w.out[:0]
	return nil
}

// takeBatch starts a batch with r, and adds the writes in the buffer that follow it.
func (sc *serverConn) takeBatch(r *request, payload []byte) {
	b, w := &sc.writing.batch, &sc.writing.w
	b.take(sc, r, payload, w)
	for {
		var next request
		have, last := sc.in.buf[sc.in.r:sc.in.w], &b.list[len(b.list)-1].req
		if len(have) < RequestSize || !mayFollow(have, last) || next.get(have) != nil {
			return
		}
		size := RequestSize + int(next.payload)
		if len(have) < size || !b.take(sc, &next, have[RequestSize:size], w) {
			return
		}
		sc.in.r += size
		sc.habit.note(false)
	}
}

// delegateBatch copies the writes of a batch into jobs, and empties the batch. paced says that the
// engine expects them not to wait.
func (sc *serverConn) delegateBatch(b *writeBatch, paced bool) error {
	defer b.reset()
	for i := range b.list {
		j, err := sc.awaitJob(&b.list[i].req)
		if err != nil {
			return err
		}
		j.fill(b.list[i].payload)
		j.paced = paced
		sc.addPending(j)
	}
	return nil
}

// addPending adds a write to the batch that is being collected for a worker. The batch is
// submitted when it is full, when another request arrives, and before the connection waits.
func (sc *serverConn) addPending(j *job) {
	if sc.pending == nil || !sc.pending.adopt(j) {
		sc.submitPending()
		sc.pending = j
		j.batch.take(sc, &j.req, j.payload, &j.w)
	}
	if sc.pending.batch.bytes >= maxBatchBytes {
		sc.submitPending()
	}
}

func (sc *serverConn) submitPending() {
	if j := sc.pending; j != nil {
		sc.pending = nil
		j.submit()
	}
}

// isLargeWrite reports whether the data of the request are received directly into a job.
func (r *request) isLargeWrite() bool { return r.op == OpWrite && r.length >= largeWrite && r.fits() }

// beginLarge makes a job for a large write whose payload has arrived in part, including the sums.
func (sc *serverConn) beginLarge(r *request, part []byte) error {
	j, err := sc.awaitJob(r)
	if err != nil {
		return err
	}
	j.fill(part)
	sc.in.r, sc.in.w = 0, 0
	sc.filling = j
	sc.habit.note(false)
	return nil
}

// receiveLarge receives more data of the large write, and passes it on when it is complete.
func (sc *serverConn) receiveLarge() error {
	j := sc.filling
	n, err := sc.receive(j.data[len(j.data):j.req.length])
	if j.data = j.data[:len(j.data)+n]; len(j.data) < int(j.req.length) {
		return err
	}
	sc.filling, sc.afterLarge = nil, true
	if j.req.isPlainWrite() {
		sc.addPending(j)
	} else {
		j.submit()
	}
	return err
}

// receive reads from the connection. A pending batch may grow while more data have already arrived,
// but it never waits for the network. Started reads wait only briefly, so receive may return 0.
func (sc *serverConn) receive(p []byte) (int, error) {
	if sc.pending != nil && sc.pending.batch.bytes >= largeWrite {
		if n, err := sc.intake.poll(p); err != syscall.EAGAIN {
			return n, err
		}
	}
	sc.submitPending()
	if len(sc.started.list) > 0 {
		return sc.started.receive(p)
	}
	return sc.intake.read(p)
}
