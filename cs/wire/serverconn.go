package wire

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/storeapi"
	"pstorage/cs/wire/handoff"
	"pstorage/meta/rules"
)

// replyBatch is how many bytes of replies are gathered before they are sent, even if more requests
// have arrived.
const replyBatch = 128 << 10

var errOver = errors.New("the session has ended")

// serverConn is the server's side of a session.
type serverConn struct {
	srv        *Server
	whole      net.Conn // as it was accepted
	nc         net.Conn // what frames go over
	sealed     *sealed  // nil: they go as they are
	out        *outbox
	hello      Hello
	uses       atomic.Bool   // the other side is a client, not a peer
	ended      atomic.Bool   // nothing more may be applied
	writesDone chan struct{} // closed when no request that changes data is being applied any more
	allDone    chan struct{} // closed when no request is being applied any more
	pool       handoff.Team
	commits    committer
	// question is the number of the question that the metadata servers were asked when the session
	// began. Nothing is served before it is confirmed.
	question uint64

	before   *serverConn   // earlier session of the client that must end before this one begins; guarded by sessions.mu
	joined   []*serverConn // further connections of the session; guarded by sessions.mu
	replaced chan struct{} // closed when the client has opened a newer session

	// Used only by the goroutine that owns the connection.
	in      reader
	intake  intake
	reads   gathered
	started startedReads
	lone    loneReads
	cold    []*storeapi.QueuedRead // prepared for the engine's queue
	inline  work
	writing *inlineWrite
	pending *job // batch of writes that is being collected for a worker
	filling *job // large write whose data are being received
	counter uint32
	habit   habit
	// soleReader: since this connection read last, no other connection of the server has read.
	soleReader bool
	afterLarge bool // the last request was a large write

	mu        sync.Mutex
	shrunk    sync.Cond    // signals that jobs or heldBytes has become smaller
	jobs      int          // requests that workers have
	preceding int          // of these, those that a newer session of the client waits for
	heldBytes atomic.Int64 // cost of jobs, until their replies were sent; changed with mu held
}

// end has the session end soon. It does not wait for requests.
func (sc *serverConn) end() {
	if !sc.ended.Swap(true) {
		sc.whole.Close()
		sc.mu.Lock()
		sc.shrunk.Broadcast()
		sc.mu.Unlock()
	}
}

// run serves the connection to its end.
func (sc *serverConn) run() {
	defer sc.srv.all.Done()
	var err error
	if sc.out, err = newOutbox(sc.nc, sc.sealed); err != nil {
		sc.whole.Close()
		close(sc.writesDone)
		sc.leave()
		return
	}
	if err = sc.handshake(); err == nil {
		err = sc.serve()
	}
	sc.finish(err)
}

// leave tells the server that the session has ended.
func (sc *serverConn) leave() {
	close(sc.allDone)
	sc.srv.left(sc)
}

// finish waits until no request of the session is being applied, and ends it.
func (sc *serverConn) finish(err error) {
	sc.end()
	sc.out.stop(ErrClosed)
	sc.submitPending() // the worker will find that the session has ended
	sc.commits.stop()
	sc.started.drop()
	if sc.filling != nil {
		sc.filling.finish()
	}
	sc.srv.sessions.endJoined(sc)
	sc.waitJobs(&sc.preceding)
	close(sc.writesDone)
	sc.waitJobs(&sc.jobs)
	sc.srv.sessions.leave(sc)
	if errors.Is(err, ErrProtocol) {
		sc.srv.stats.Broken.Add(1)
		sc.srv.log.Warn("data connection closed", "client", sc.nc.RemoteAddr(), "error", err)
	}
	sc.leave()
}

// waitJobs waits until no worker has a request of those that n counts.
func (sc *serverConn) waitJobs(n *int) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	for *n > 0 {
		sc.shrunk.Wait()
	}
}

// handshake receives the Hello. It answers when no request of an older session of the client is
// being applied any more (R2session).
func (sc *serverConn) handshake() error {
	if err := sc.whole.SetDeadline(time.Now().Add(HelloTimeout)); err != nil {
		return err
	}
	var b [RequestSize + helloSize]byte
	if _, err := io.ReadFull(sc.whole, b[:]); err != nil {
		return err
	}
	var r request
	if err := r.get(b[:RequestSize]); err != nil {
		return err
	}
	if r.op != OpHello || r.payload != helloSize || r.sums != 0 {
		return fmt.Errorf("%w: expected a handshake, but received %v", ErrProtocol, r.op)
	}
	var err error
	if sc.hello, err = DecodeHello(b[RequestSize:]); err != nil {
		return errors.Join(err, sc.answerHello(r.id, BadRequest))
	}
	status := sc.enterSession()
	if status == OK {
		limit := confirmWait
		if sc.hello.Peer { // it does not repeat its requests
			limit = maxConfirmWait
		}
		sc.srv.confirmation.await(sc.question, limit) // if it is not confirmed in time, the first requests are refused
	} else {
		sc.srv.stats.Refused.Add(1)
	}
	if err := sc.whole.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return sc.answerHello(r.id, status)
}

// enterSession makes the connection its client's session, and waits for the previous one to end.
func (sc *serverConn) enterSession() Status {
	sc.question = sc.srv.ask()
	cfg := &sc.srv.cfg
	if sc.hello.ClusterID != cfg.ClusterID || sc.hello.Server != 0 && sc.hello.Server != cfg.Server {
		return BadRequest
	}
	if cfg.Permit != nil {
		if err := cfg.Permit(sc.whole, &sc.hello); err != nil {
			sc.srv.log.Warn("session refused", "client", sc.nc.RemoteAddr(), "reason", err)
			return Forbidden
		}
	}
	if sc.hello.Peer { // peers only read, so their sessions need no order
		return OK
	}
	if sc.hello.Joins {
		if !sc.srv.confirmation.await(sc.question, confirmWait) { // or it would take volumes from a connection that is served
			return NotAdmitted
		}
		return sc.srv.sessions.join(sc)
	}
	sc.uses.Store(true)
	old, ok := sc.srv.sessions.enter(sc)
	if !ok {
		return SessionOver
	}
	if old != nil && !cfg.LeftOut.Has(rules.R2session) {
		old.end()
		select {
		case <-sc.before.writesDone: // only for writes: a flush may take long, and does no harm
		case <-sc.replaced:
		}
	}
	if !sc.srv.sessions.begin(sc) || sc.ended.Load() { // the client has opened a newer session meanwhile
		return SessionOver
	}
	return OK
}

// answerHello sends the reply to the Hello. It returns an error if the session is refused.
func (sc *serverConn) answerHello(id uint64, status Status) error {
	w := &sc.inline
	w.out = make([]byte, ReplySize, 4<<10)
	(&reply{op: OpHello, status: status, id: id, aux0: Version | knowsHashes | acceptsJoins, aux1: uint64(sc.srv.cfg.Server)}).put(w.out)
	err := sc.send()
	if status != OK {
		return fmt.Errorf("%w: %v", ErrRefused, status)
	}
	return err
}

// serve receives and executes requests until the connection fails.
func (sc *serverConn) serve() error {
	sc.in.buf = make([]byte, firstBuffer)
	sc.intake.init(sc.nc, sc.out, sc.idle)
	sc.writing, sc.started.sc = &inlineWrite{sc: sc}, sc
	sc.pool.Relieved = func() { sc.srv.stats.Relieved.Add(1) }
	return sc.pool.Run(sc.serveOnce)
}

// idle tells whether no worker has a request of the connection.
func (sc *serverConn) idle() bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.jobs == 0
}

// serveOnce executes the requests that have been received, sends their replies, and receives more.
func (sc *serverConn) serveOnce() error {
	if err := sc.executeReceived(); err != nil {
		return err
	}
	sc.attemptReads()
	if err := sc.lone.serve(sc); err != nil {
		return err
	}
	if err := sc.answerReads(); err != nil {
		return err
	}
	sc.started.repeat()
	if err := sc.send(); err != nil {
		return err
	}
	if err := sc.commits.commit(); err != nil {
		return err
	}
	sc.intake.mayBlock = sc.soleReader && sc.habit.lone == loneEnough // otherwise the processors have other work
	if sc.filling != nil {
		return sc.receiveLarge()
	}
	space := sc.in.buf[sc.in.w:]
	if sc.afterLarge {
		space, sc.afterLarge = space[:min(len(space), largeLookahead)], false
	}
	n, err := sc.receive(space)
	sc.soleReader = sc.srv.lastReader.Swap(sc) == sc
	sc.in.received(n)
	sc.habit.inRead = 0
	return err
}

// executeReceived executes all complete requests in the buffer, and makes room for the rest of an
// incomplete one.
func (sc *serverConn) executeReceived() error {
	for {
		have := sc.in.buf[sc.in.r:sc.in.w]
		if len(have) < RequestSize {
			sc.in.makeRoom(RequestSize)
			return nil
		}
		var r request
		if err := r.get(have); err != nil {
			return err
		}
		size := RequestSize + int(r.payload)
		if len(have) < size {
			return sc.expect(&r, have[RequestSize:])
		}
		sc.in.r += size // before the request is executed: if this goroutine is relieved during it, it does not own the connection any more
		if err := sc.request(&r, have[RequestSize:size]); err != nil {
			return err
		}
	}
}

// expect prepares to receive the rest of a request, of whose payload only a part has arrived.
func (sc *serverConn) expect(r *request, part []byte) error {
	switch sums := 4 * int(r.sums); {
	case !r.isLargeWrite():
		sc.in.makeRoom(RequestSize + int(r.payload))
	case len(part) < sums:
		sc.in.makeRoom(RequestSize + sums)
	default:
		return sc.beginLarge(r, part)
	}
	return nil
}

// request executes a request in place, or gives it to a worker.
func (sc *serverConn) request(r *request, payload []byte) error {
	if sc.ended.Load() {
		return errOver
	}
	alone := sc.habit.note(sc.in.r == sc.in.w)
	sc.habit.noteKind(r)
	if gathered := len(sc.inline.out) + sc.reads.space; gathered > 0 && gathered+replySpace(r) > replyBatch {
		if err := sc.send(); err != nil {
			return err
		}
	}
	if sc.mayAttempt(r) {
		sc.reads.add(r)
		return nil
	}
	if err := sc.answerReads(); err != nil {
		return err
	}
	switch {
	case r.isPlainWrite():
		return sc.write(r, payload)
	case sc.commits.accepts(r):
		return sc.commits.add(r, payload)
	case r.op == OpPing && r.flags == 0:
		sc.inline.execute(sc, r, payload, sc.sample())
		return nil
	}
	return sc.delegate(r, payload, alone && (r.op == OpFlush || r.flags&FlagSync != 0))
}

// sample tells for how many requests the next one stands; 0: it is not measured.
func (sc *serverConn) sample() int {
	if sc.counter++; sc.counter%sampleInterval == 0 {
		return sampleInterval
	}
	return 0
}

// send does the gathered reads, sends the replies, and waits until the socket has taken them. So a
// client that does not read its replies is not served.
func (sc *serverConn) send() error {
	if err := sc.answerReads(); err != nil {
		return err
	}
	w := &sc.inline
	if len(w.out) == 0 {
		return nil
	}
	sc.submitPending()
	o := sc.out
	o.mu.Lock()
	if o.dead {
		o.mu.Unlock()
		return errOver
	}
	o.push(w.out, nil)
	o.flushUnlock()
	if !o.waitEmpty() {
		return errOver
	}
	w.out = w.out[:0]
	return nil
}
