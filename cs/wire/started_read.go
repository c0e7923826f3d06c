package wire

import (
	"syscall"
	"time"

	"pstorage/cs/storeapi"
	"pstorage/cs/wire/polling"
)

const (
	// maxStarted and startedMax bound the number of a connection's started reads and the length of
	// each, and so the size of a batch of their replies.
	maxStarted = 64
	startedMax = 16 << 10
	// leastDiskTime is the age below which a started read is not worth repeating.
	leastDiskTime = 30 * time.Microsecond
	// fastDiskTime is the age from which a started read that misses again goes to the read queue.
	fastDiskTime = 600 * time.Microsecond
	// maxNotStarted is how many cold reads in a row go directly to the queue after many late ones.
	// Where the kernel starts no read, the exceptions are delayed, but are too rare to affect the p99.
	maxNotStarted = 1023
)

// startedReads serves the cold reads of a busy connection without another thread. An attempt that
// misses the page cache has started the disk, so the connection's goroutine repeats it between the
// next batches of requests. A started read holds no lock and no job.
//
// On a slow disk, or with a kernel that starts no read, the repetitions miss too. Then nearly all
// cold reads go directly to the read queue.
type startedReads struct {
	sc      *serverConn
	list    []startedRead // the oldest first
	backoff polling.Backoff
	refused bool // the last wait was not possible
}

type startedRead struct {
	request
	began time.Duration // since Server.born
}

// accepts reports whether to keep a read that has missed. A client with one request in flight gets
// its reply sooner from a thread that the disk wakes.
func (s *startedReads) accepts(r *request) bool {
	busy := s.sc.habit.lone < loneEnough
	fits := r.length <= startedMax && len(s.list) < maxStarted
	return busy && fits && s.sc.intake.raw != nil && s.backoff.Due()
}

func (s *startedReads) add(r *request) {
	s.count(r, 1)
	s.list = append(s.list, startedRead{*r, time.Since(s.sc.srv.born)})
}

func (s *startedReads) count(r *request, n int64) { s.sc.srv.cold.misses.of(r.chunk.File).Add(n) }

// repeat answers the reads whose data has arrived, and adds the late ones to those that have
// missed. No read is gathered when it is called.
func (s *startedReads) repeat() {
	if len(s.list) == 0 {
		return
	}
	sc, g, now := s.sc, &s.sc.reads, time.Since(s.sc.srv.born)
	for i := 0; i < len(s.list) && (s.refused || now-s.list[i].began >= leastDiskTime); i++ {
		g.add(&s.list[i].request)
	}
	g.place(&sc.inline)
	sc.srv.cfg.Engine.ReadNow(g.reads)
	kept := s.list[:0]
	for i := range g.reads {
		switch r, read := &s.list[i], &g.reads[i]; {
		case read.Err != storeapi.ErrWouldBlock:
			s.count(&r.request, -1)
			sc.inline.answerRead(sc, &r.request, read, 0)
			sc.srv.stats.measured(OpRead, now-r.began, 1)
		case s.refused || now-r.began >= fastDiskTime:
			s.count(&r.request, -1)
			g.missed = append(g.missed, r.request)
		default:
			kept = append(kept, *r)
		}
	}
	if len(g.missed) > 0 {
		s.backoff.Failed(maxNotStarted)
	} else if len(kept) < len(g.reads) {
		s.backoff.Succeeded()
	}
	s.list, s.refused = append(kept, s.list[len(g.reads):]...), false
	g.reset()
}

// receive reads the requests that arrive until the next repetition is due.
func (s *startedReads) receive(p []byte) (int, error) {
	n, err := s.sc.intake.brief(p)
	if s.refused = err == syscall.EBUSY; s.refused || err == syscall.EAGAIN {
		return 0, nil
	}
	return n, err
}

// drop forgets the reads of a connection that has ended.
func (s *startedReads) drop() {
	for i := range s.list {
		s.count(&s.list[i].request, -1)
	}
	s.list = nil
}
