package wire

import (
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

const (
	// queuedMax is the maximum length of a read for the engine's queue, which copies all data on one
	// thread. Larger reads go to workers.
	queuedMax = 64 << 10
	// maxMisses is the number of cold reads of a volume from which its further reads wait for a
	// worker of their lane. Even an attempt to read from the page cache starts the disk, so one volume
	// could otherwise fill the disk's queue.
	maxMisses = 64
)

// coldReads passes reads that have missed the page cache to the engine's queue, and answers them.
type coldReads struct {
	queue    storeapi.ReadQueue // nil: the engine has none
	misses   perVolume          // cold reads that are started or in the queue
	answered []*job             // used only by complete
}

// perVolume is a table of counters for heuristics. Volumes may share a counter.
type perVolume [61]atomic.Int64

func (p *perVolume) of(file uint64) *atomic.Int64 { return &p[file%uint64(len(p))] }

// mayAttempt reports whether the connection's goroutine tries a read itself.
func (sc *serverConn) mayAttempt(r *request) bool {
	return r.op == OpRead && r.length <= inPlaceMax && sc.refusal(r) == OK && sc.srv.cold.misses.of(r.chunk.File).Load() < maxMisses
}

// startCold starts reads that have to wait for the disk.
func (sc *serverConn) startCold(reads []request) error {
	defer sc.flushCold()
	for i := range reads {
		r := &reads[i]
		j := sc.newJob(r, maxHeld, false)
		if j == nil {
			sc.flushCold() // the connection must not wait for jobs that it has not started
			var err error
			if j, err = sc.awaitJob(r); err != nil {
				return err
			}
		}
		if sc.srv.cold.queue == nil || r.length > queuedMax {
			j.submit()
			continue
		}
		j.prepareRead()
		sc.srv.cold.misses.of(r.chunk.File).Add(1)
		sc.cold = append(sc.cold, &j.read)
	}
	return nil
}

// flushCold passes the prepared reads to the queue, and those that it refuses to workers.
func (sc *serverConn) flushCold() {
	if len(sc.cold) == 0 {
		return
	}
	for _, read := range sc.srv.cold.queue.Start(sc.cold) {
		sc.srv.cold.dequeued(read).submit()
	}
	clear(sc.cold)
	sc.cold = sc.cold[:0]
}

// prepareRead describes the job's read, whose data go to their place in the reply.
func (j *job) prepareRead() {
	r, w := &j.req, &j.w
	blocks := int(r.length / chunk.BlockSize)
	w.out, w.codes = bufferFor(w.out, replySpace(r)), slices.Grow(w.codes[:0], blocks)[:blocks]
	j.read = storeapi.QueuedRead{Read: r.read(w.codes, w.out[:replySpace(r)]), Owner: j}
	j.began = time.Since(j.sc.srv.born)
}

// dequeued returns the job of a read that is no longer in the queue.
func (c *coldReads) dequeued(read *storeapi.QueuedRead) *job {
	c.misses.of(read.Chunk.File).Add(-1)
	return read.Owner.(*job)
}

// complete answers reads, with one system call for each connection. A worker repeats a read that
// has failed, which reports the error.
func (c *coldReads) complete(reads []*storeapi.QueuedRead) {
	for len(reads) > 0 {
		sc := reads[0].Owner.(*job).sc
		now := time.Since(sc.srv.born)
		reads = slices.DeleteFunc(reads, func(read *storeapi.QueuedRead) bool {
			if read.Owner.(*job).sc != sc {
				return false
			}
			if j := c.dequeued(read); read.Err != nil {
				j.submit()
			} else {
				j.w.answerRead(sc, &j.req, &read.Read, 0)
				sc.srv.stats.measured(OpRead, now-j.began, 1)
				c.answered = append(c.answered, j)
			}
			return true
		})
		sc.finishJobs(c.answered...)
		clear(c.answered)
		c.answered = c.answered[:0]
	}
}
