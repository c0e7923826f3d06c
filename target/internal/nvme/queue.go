package nvme

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/cs/wire/handoff"
	"pstorage/target/internal/netio"
)

const (
	// maxDepth is the most entries that a queue can have.
	maxDepth = 128
	// loginTimeout limits the time until a queue is connected and authenticated.
	loginTimeout = 15 * time.Second
	// farewellTimeout is how long the last PDUs of a faulty connection may take to be sent.
	farewellTimeout = time.Second
)

// errStopped ends the reader of a queue that is to end.
var errStopped = errors.New("the queue is closing")

// queue is a connection, with its submission and completion queue.
type queue struct {
	srv    *Server
	log    *slog.Logger
	conn   net.Conn
	team   handoff.Team
	pool   pool
	outbox outbox
	login  *time.Timer

	// set by the first PDUs
	format     format
	controller *controller // nil: not connected
	id         uint16      // 0: it is the admin queue
	depth      uint32
	skipsHead  bool // the host has disabled flow control

	// used by the reader alone
	receiver  netio.Receiver
	now       time.Time
	admitted  bool // the host has authenticated, or need not
	handshake handshake
	fusing    *command            // the first of a fused pair, until the second arrives
	awaited   map[uint16]*command // whose data is requested, by tag
	incoming  incoming
	parked    []*command
	batch     batch
	retry     *time.Timer // wakes the reader for commands whose volume is not ready

	head     atomic.Uint32 // counts the commands received
	running  atomic.Int32  // commands at volumes
	woken    atomic.Bool
	stopping atomic.Bool // no further command begins
	dead     atomic.Bool // the host no longer waits for any command

	stopped     context.Context // ends when stopping is set
	markStopped context.CancelFunc
}

// serveQueue serves a connection until it has ended, and its commands have too.
func (s *Server) serveQueue(conn net.Conn) {
	q := &queue{srv: s, conn: conn, log: s.log.With("peer", conn.RemoteAddr().String()), depth: 1, awaited: map[uint16]*command{}}
	q.stopped, q.markStopped = context.WithCancel(context.Background())
	q.pool.budget = &s.memory
	q.outbox = outbox{conn: conn, socket: netio.NewSocket(conn), sent: q.recycle, failed: q.kill}
	q.receiver.Init(conn)
	q.login = time.AfterFunc(loginTimeout, q.kill)
	stop := s.whenClosed(q.stop)
	err := q.team.Run(q.receiveOnce)
	stop()
	q.login.Stop()
	q.end(err)
}

// end closes the queue. Only one that is stopped gently answers its commands first.
func (q *queue) end(err error) {
	q.setStopping()
	if !errors.Is(err, errStopped) {
		q.abort(err)
	}
	q.dropWaiting()
	if q.controller != nil && q.id == 0 {
		q.controller.dropEvents()
	}
	q.pool.inUse.Wait()
	q.kill()
	if q.controller != nil {
		q.controller.removeQueue(q)
	}
}

// abort ends a connection that has failed, and notifies the host if that was its fault.
func (q *queue) abort(err error) {
	q.dead.Store(true)
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, syscall.ECONNRESET) {
		q.log.Warn("connection failed", "queue", q.id, "err", err)
	}
	if fatal, ok := errors.AsType[*fatalError](err); ok {
		defer time.AfterFunc(farewellTimeout, q.kill).Stop()
		q.outbox.add(fatal.termination(q.receiver.Unread()), nil)
		q.outbox.flush()
		q.outbox.awaitSent()
	}
	q.kill()
}

// dropWaiting frees the commands that have not begun.
func (q *queue) dropWaiting() {
	waiting := map[*command]bool{q.fusing: true}
	for _, c := range q.awaited {
		waiting[c], waiting[c.partner] = true, true
	}
	for _, c := range q.parked {
		waiting[c], waiting[c.partner] = true, true
	}
	delete(waiting, nil)
	for c := range waiting {
		q.pool.put(c)
	}
}

// kill ends the queue at once, and abandons its commands. Any goroutine may call it.
func (q *queue) kill() {
	q.setStopping()
	q.dead.Store(true)
	q.conn.Close()
}

// stop lets the queue answer the commands that have begun, and then ends it.
func (q *queue) stop() {
	q.setStopping()
	q.wake()
}

func (q *queue) setStopping() {
	q.stopping.Store(true)
	q.markStopped()
}

// wake makes the reader check the parked commands.
func (q *queue) wake() {
	q.woken.Store(true)
	q.conn.SetReadDeadline(time.Unix(1, 0))
}

func (q *queue) recycle(c *command) {
	if q.pool.put(c) {
		q.wake()
	}
}

// receiveOnce handles the PDUs that one system call brings, and then does the work that the devices
// leave to the reader.
func (q *queue) receiveOnce() error {
	q.receiver.Soon = q.running.Load() == 0
	_, err := q.receiver.Fill()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = q.conn.SetReadDeadline(time.Time{})
	}
	if err == nil && q.stopping.Load() {
		err = errStopped
	}
	if err != nil {
		return err
	}
	q.now = time.Now()
	q.outbox.setCorked(true)
	if q.woken.Swap(false) {
		q.resume()
	}
	if err = q.handlePDUs(); err == nil {
		q.team.Open(len(q.batch.commands) == 1 && q.running.Load() == 1 && len(q.receiver.Unread()) == 0)
	}
	q.submit()
	q.outbox.setCorked(false)
	if q.outbox.flush(); err != nil {
		return err
	}
	return q.team.Work()
}

func (q *queue) handlePDUs() error {
	for !q.stopping.Load() {
		size, err := q.consume(q.receiver.Unread())
		if err != nil {
			return err
		}
		if q.receiver.Skip(size); size == 0 {
			break
		}
	}
	q.receiver.Compact()
	return nil
}

// consume handles a PDU or a piece of data. It returns its size, or 0 if it needs more bytes.
func (q *queue) consume(b []byte) (int, error) {
	if q.incoming.command != nil {
		return q.receiveData(b), nil
	}
	p, size, err := q.format.parse(b)
	if err != nil || size == 0 {
		return 0, err
	}
	return size, q.handle(p)
}

func (q *queue) handle(p pdu) error {
	switch isInitialized := q.format.alignment > 0; {
	case isInitialized == (p.header[0] == pduICReq):
		return fatalf(fatalSequence, 0, "PDU of type %d is out of sequence", p.header[0])
	case p.header[0] == pduCommand:
		return q.receiveCommand(p)
	case p.header[0] == pduH2CData:
		return q.beginData(p)
	}
	f, response, err := negotiate(p.header)
	if err == nil {
		q.format = f
		q.outbox.add(response, nil)
	}
	return err
}

// finish answers a command. The caller flushes the outbox, unless it is the reader.
func (q *queue) finish(c *command, s status) {
	var completion short
	le.PutUint64(completion[0:], c.result)
	le.PutUint16(completion[8:], q.headPointer())
	le.PutUint16(completion[10:], q.id)
	le.PutUint16(completion[12:], c.id())
	le.PutUint16(completion[14:], uint16(s)<<1)
	q.srv.metrics.commands.Inc()
	reply := c.reply[:0]
	switch hasData := s == success && len(c.data) > 0 && c.direction() == toHost; {
	case hasData && q.skipsHead:
		q.outbox.add(q.format.dataPDU(c.buffer, len(c.data), c.id(), flagSuccess), c)
		return
	case hasData:
		reply = q.format.dataPDU(c.buffer, len(c.data), c.id(), 0)
	}
	q.outbox.add(q.format.appendHeader(reply, pduResponse, 0, completion, 0, 0), c)
}

// headPointer returns the head of the submission queue for a completion. In that of the Connect,
// noHead confirms that flow control is disabled.
func (q *queue) headPointer() uint16 {
	const noHead = 0xffff
	if q.skipsHead {
		return noHead
	}
	return uint16(q.head.Load() % q.depth)
}

// answer is finish for a command that may be the write of a fused pair. A pair that has failed for
// a passing reason can be retried as a whole.
func (q *queue) answer(c *command, s status) {
	if compare := c.partner; compare != nil {
		if q.finish(compare, s); s&doNotRetry != 0 {
			s = failedFused
		}
	}
	q.finish(c, s)
}
