package iscsi

import (
	"time"

	"pstorage/target/internal/netio"
)

// writeTimeout is how long an initiator may accept no data before its connection is closed.
const writeTimeout = 60 * time.Second

// control is a PDU that does not answer a SCSI command.
type control struct {
	hdr          [headerSize]byte
	data         []byte // with padding
	counts       bool   // takes a StatSN
	request      bool   // R2T: limited by the tasks
	last         bool   // the connection ends after it
	overflowHeld int64  // memory of the overflow, taken for data
	next         *control
}

func (c *control) head() header { return c.hdr[:] }

// setData gives the PDU a data segment.
func (c *control) setData(d []byte) {
	c.head().setDataLen(len(d))
	c.data = append(make([]byte, 0, padded(len(d))), d...)[:padded(len(d))] // make: padding is zeros
}

// entry waits to be sent: the answer to a task, or a control PDU.
type entry struct {
	task *task
	ctl  *control
}

// outbox sends a session's PDUs. The goroutine that adds a PDU sends it too, without blocking: the
// reader for its whole batch, a device's goroutine for the requests that it completes. Only one
// goroutine sends at a time (flushing), and it also sends what others add meanwhile. When the
// socket is full, the writer goroutine takes over.
//
// PDUs get their sequence numbers when they are built to be sent, so the numbers rise in the order
// of sending.
type outbox struct {
	// guarded by session.mu
	queue       []entry
	first       int
	controls    int  // waiting ones, without R2Ts
	textPending bool // one of them answers a text request
	flushing    bool
	freeCtl     *control
	signal      chan struct{}
	quit        chan struct{}
	writerEnd   chan struct{}

	// used by the goroutine that is flushing
	pieces [][]byte // not yet written, of store
	store  [][]byte
	built  []entry // to be freed when all pieces are written
	space  []byte  // headers and digests
	used   int     // bytes of it
	joined int     // where the last piece ends in it; 0: it is not there
	last   bool
}

func (o *outbox) init(s *session) {
	o.signal, o.quit, o.writerEnd = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	o.store = make([][]byte, 0, netio.MaxVectors)
	o.space = make([]byte, netio.MaxVectors*(headerSize+2*netio.DigestSize))
	go s.writer()
}

func (o *outbox) empty() bool { return o.first == len(o.queue) && !o.flushing }

func (o *outbox) push(e entry) {
	if o.first == len(o.queue) {
		o.queue, o.first = o.queue[:0], 0
	} else if o.first > 64 && o.first > len(o.queue)/2 {
		n := copy(o.queue, o.queue[o.first:])
		clear(o.queue[n:])
		o.queue, o.first = o.queue[:n], 0
	}
	o.queue = append(o.queue, e)
}

// control returns an empty control PDU with the final bit set. Called with mu held.
func (s *session) control(op byte) *control {
	c := s.freeCtl
	if c == nil {
		c = &control{}
	} else {
		s.freeCtl = c.next
	}
	*c = control{counts: op != opR2T, request: op == opR2T}
	c.hdr[0], c.hdr[1] = op, flagFinal
	return c
}

// send puts a control PDU into the outbox. The caller holds mu, and calls flush afterwards.
func (s *session) send(c *control) {
	if s.broken {
		s.releaseOverflow(c.overflowHeld)
		return
	}
	if !c.request {
		s.controls++
	}
	s.push(entry{ctl: c})
}

func (s *session) cork() {
	s.mu.Lock()
	s.corked = true
	s.mu.Unlock()
}

func (s *session) uncork() {
	s.mu.Lock()
	s.corked = false
	s.mu.Unlock()
	s.flush()
}

// flush sends what waits, unless another goroutine is sending.
func (s *session) flush() {
	s.mu.Lock()
	mine := !s.corked && !s.flushing && !s.broken && s.build()
	s.flushing = s.flushing || mine
	s.mu.Unlock()
	if mine {
		s.transmit(false)
	}
}

// transmit sends until nothing is left, or lets the writer continue when the socket is full. The
// caller has set flushing. After transmit has returned, no goroutine is flushing, or another one.
func (s *session) transmit(wait bool) {
	for more := true; more; {
		n, err := s.write(wait)
		switch {
		case err != nil:
			s.giveUp(err)
			return
		case s.advance(n):
			more = s.nextPieces()
		case !wait:
			s.handOver()
			return
		}
	}
}

// nextPieces builds the next pieces after all earlier ones were written. If there are none, it ends
// the flushing and returns false.
func (s *session) nextPieces() bool {
	if s.last {
		s.conn.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.freeSent()
	s.flushing = s.build()
	if s.waitsForControls || s.broken || s.stopping.Load() {
		s.drained.Broadcast()
	}
	return s.flushing
}

// write makes one attempt. Only the writer goroutine waits for the socket.
func (s *session) write(wait bool) (int, error) {
	if wait {
		s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		defer s.conn.SetWriteDeadline(time.Time{})
	}
	switch {
	case s.sock != nil:
		return s.sock.Write(s.pieces, wait)
	case wait:
		return s.conn.Write(s.pieces[0])
	}
	return 0, nil
}

// advance drops n written bytes from the pieces, and reports whether that was all.
func (o *outbox) advance(n int) bool {
	for len(o.pieces) > 0 && n >= len(o.pieces[0]) {
		n -= len(o.pieces[0])
		o.pieces = o.pieces[1:]
	}
	if len(o.pieces) > 0 {
		o.pieces[0] = o.pieces[0][n:]
	}
	return len(o.pieces) == 0
}

// handOver lets the writer goroutine continue.
func (s *session) handOver() {
	s.mu.Lock()
	broken := s.broken
	if !broken {
		s.signal <- struct{}{} // does not block: only the goroutine that is flushing signals
	}
	s.mu.Unlock()
	if broken {
		s.giveUp(nil)
	}
}

// writer sends the rest when the socket was full.
func (s *session) writer() {
	defer close(s.writerEnd)
	for {
		select {
		case <-s.signal:
			s.transmit(true)
		case <-s.quit:
			select {
			case <-s.signal: // handed over before the end
				s.transmit(true)
			default:
			}
			return
		}
	}
}

// giveUp ends the sending for good.
func (s *session) giveUp(err error) {
	s.conn.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && !s.broken {
		s.log.Debug("send failed", "err", err)
	}
	s.broken = true
	s.pieces = nil
	s.discard()
	s.flushing = false
	s.drained.Broadcast()
}

// stopOutbox ends the outbox, after the connection was closed.
func (s *session) stopOutbox() {
	s.mu.Lock()
	s.broken = true
	s.drained.Broadcast()
	s.mu.Unlock()
	close(s.quit)
	<-s.writerEnd
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.flushing {
		s.drained.Wait()
	}
	s.discard()
}

// discard frees everything that was not sent. Called with mu held.
func (s *session) discard() {
	s.freeSent()
	for _, e := range s.queue[s.first:] {
		if e.task != nil {
			s.leaveWindow(e.task)
			s.recycle(e.task)
		} else if e.ctl != nil {
			s.releaseOverflow(e.ctl.overflowHeld)
		}
	}
	clear(s.queue)
	s.queue, s.first, s.controls = nil, 0, 0
}

// freeSent frees the entries whose pieces are written. Called with mu held.
func (s *session) freeSent() {
	for i, e := range s.built {
		s.built[i] = entry{}
		if e.task != nil {
			s.recycle(e.task)
			continue
		}
		s.releaseOverflow(e.ctl.overflowHeld)
		e.ctl.next, s.freeCtl = s.freeCtl, e.ctl
		e.ctl.data = nil
	}
	s.built, s.used = s.built[:0], 0
}
