package iscsi

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/wire/handoff"
	"pstorage/target/internal/netio"
	"pstorage/target/internal/san"
	"pstorage/target/scsi"
)

// States of a task, which change under session.mu. A receiving task becomes running (set by the
// reader), cleared or aborted. A cleared task becomes running, to be answered at once, or aborted.
// A running task becomes aborting.
const (
	taskFree      = iota
	taskReceiving // collects data or waits for memory
	taskRunning   // at the logical unit
	taskCleared   // was receiving: another initiator has cleared it
	taskAborted   // was receiving: the reader drops it
	taskAborting  // was running: ends when the device completes it
	taskAnswering // in the outbox
)

// task is a SCSI command of a session.
type task struct {
	scsi.Task
	state    atomic.Int32
	tag      uint32
	path     *path // nil: there is no such LUN
	next     *task // in the table, by tag; or in the list of free ones
	lun      uint64
	inWindow bool // takes a place in the CmdSN window
	began    time.Time

	buffer *netio.Buffer // the buffer
	held   int64         // memory taken for it
	want   bool          // waits for memory

	// data-out; used by the reader alone
	received    int    // bytes received
	limit       int    // bytes that may come in this sequence
	dataSN      uint32 // next one of this sequence
	ttt         uint32 // of the R2T; reservedTag: the data are unsolicited
	r2tSN       uint32
	unsolicited bool          // unsolicited data are still to come
	lastData    atomic.Int64  // age of the session when data came last
	firstBurst  *netio.Buffer // unsolicited data that came before there was memory
	collected   bool

	// data-in; used by the goroutine that sends
	sent    int
	pdus    uint32 // Data-In PDUs sent
	sendLen int
	sense   [2 + 32]byte

	// of a task that is being aborted; guarded by session.mu
	waiters []func() // called when the task has ended
	silent  bool     // its own initiator has aborted it, and gets no answer
}

// session is a logged-in connection: with one connection per session they are the same.
type session struct {
	srv      *Server
	log      *slog.Logger
	conn     net.Conn
	sock     *netio.Socket // nil: not a socket
	params   params
	port     string
	isid     [6]byte
	tag      uint16 // of the target port group
	who      san.Principal
	claimant string // the session's port in its claims
	tsih     uint16
	cid      uint16
	target   *target        // nil: discovery
	resumed  bool           // the initiator continues an earlier session
	quiesced chan struct{}  // closed when the session begins no further command
	done     chan struct{}  // closed when the session has ended completely
	ways     sync.WaitGroup // paths that are not closed yet
	now      func() time.Time
	since    time.Time
	abandon  context.CancelFunc // cancels the login that makes the session

	pool handoff.Team // reads the connection

	// used by the reader alone
	receiver     netio.Receiver
	role         role
	dirty        []*path // with requests to submit
	lastTTT      uint32
	textRest     []byte // of a text reply that goes on
	textOverflow int64  // memory of the overflow, taken for it
	leaving      bool   // a logout was received: further requests are ignored
	batchTime    time.Time
	lastSeen     atomic.Int64 // age of the session at the last PDU

	stopping      atomic.Bool // Shutdown
	quiet         atomic.Bool // the initiator is not told of the end
	doubted       atomic.Bool // the initiator may have failed over to another front end
	relist        atomic.Bool // the target's LUNs have changed
	serviceNeeded atomic.Bool // the reader has to look for aborted tasks, or for tasks that get memory

	mu               sync.Mutex
	drained          sync.Cond          // something left the outbox, or the session broke
	paths            map[int]*path      // by LUN; changed by the reader, which alone may read it without mu
	unclosed         map[*path]struct{} // those, and earlier paths that may still have commands
	claims           sessionClaims
	expCmdSN         uint32
	maxCmdSN         uint32
	statSN           uint32
	lastStamped      uint32 // StatSN of the last PDU; some initiators acknowledge even that of an R2T or a ping
	inUse            int    // tasks in the CmdSN window
	lunsUsed         int    // LUNs that had a task
	tasks            []*task
	freeList         *task
	table            [tableSize]*task
	running          int
	waiting          []*task // for memory, in order
	held             int64
	overflowHeld     int64 // memory of the overflow
	ticker           *time.Timer
	ticking          bool
	waitsForControls bool // the reader waits in waitForControls
	broken           bool // the connection is gone: nothing is sent any more
	corked           bool // the reader is in the middle of a batch and will send
	outbox
}

// receiving reports whether the task still receives data-out.
func (t *task) receiving() bool {
	state := t.state.Load()
	return state == taskReceiving || state == taskCleared
}

const tableSize = 256 // a power of two

func newSession(l *login, tgt *target) *session {
	s := &session{
		srv: l.srv, log: l.srv.log, conn: l.conn, params: l.params, port: l.port(), isid: l.isid,
		tag: l.tag, who: san.Principal{Name: l.initiator, User: l.chap.user}, cid: l.cid, target: tgt, resumed: l.resumed,
		quiesced: make(chan struct{}), done: make(chan struct{}), now: time.Now, since: time.Now(), abandon: func() {}, paths: map[int]*path{},
		unclosed: map[*path]struct{}{}, claims: sessionClaims{known: map[int]content{}},
	}
	s.params.settle()
	if tgt != nil {
		s.who, s.claimant = l.info.Principal(l.initiator, l.chap.user), claimantOf(l.info, s.port, s.tag)
	}
	s.drained.L = &s.mu
	return s
}

// openTimeout is how long a login waits for the other volumes of a target once one is open.
const openTimeout = 3 * time.Second

// openPaths opens the paths to the target's LUNs. It fails if none of them can be opened, with the
// error of the first that failed. Volumes that take longer become ready later.
func (s *session) openPaths(ctx context.Context) (err error) {
	s.mu.Lock()
	info := s.target.info.Load() // under mu, as in updateLUNs
	luns := info.LUNsFor(s.who)
	s.role.standby = info.Standby
	first := make(chan error, len(luns))
	for _, l := range luns {
		s.paths[l.Number] = s.newPath(l, first, false)
	}
	s.mu.Unlock()
	open := 0
	for range luns {
		select {
		case e := <-first:
			if e == nil && open == 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, openTimeout)
				defer cancel()
			}
			if e == nil {
				open++
			} else if err == nil {
				err = e
			}
		case <-ctx.Done():
			if err == nil {
				err = ctx.Err()
			}
		}
	}
	if open > 0 {
		err = nil
	}
	return err
}

// begin takes the connection over from the login.
func (s *session) begin(l *login) {
	s.sock = netio.NewSocket(s.conn)
	s.expCmdSN, s.statSN, s.lastStamped = l.cmdSN, l.statSN, l.statSN-1
	s.role.first = l.statSN
	s.maxCmdSN = s.expCmdSN + uint32(s.srv.cfg.Queue) - 1
	s.receiver.Init(s.conn)
	s.outbox.init(s)
	s.lastSeen.Store(s.elapsed(s.now()))
	if s.serviceNeeded.Load() { // the login has reset the deadline that was to wake the reader
		s.wake()
	}
}

// run is the reader: it handles PDUs until the connection ends, and then waits for the tasks that
// are still at a device.
func (s *session) run() {
	s.log.Info("session started", "tsih", s.tsih)
	s.keepAlive()
	err := s.read()
	s.stopKeepAlive()
	if s.stopping.Load() {
		s.finishGently()
	}
	s.conn.Close()
	s.stopOutbox()
	s.keepText(nil)
	s.drop()
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		err = nil
	}
	s.log.Info("session ended", "tsih", s.tsih, "err", err)
	s.leave()
}

// leave closes the session's paths, and then removes the session from its target. If a device
// hangs, it waits until the device continues.
func (s *session) leave() {
	s.quiesce()
	s.ways.Wait()
	<-s.endClaims(false)
	s.srv.removeSession(s)
	if s.target != nil {
		s.target.leave(s)
	}
	close(s.done)
	if s.target != nil {
		s.srv.releaseTarget(s.target)
	}
	s.mu.Lock()
	held := s.held
	s.mu.Unlock()
	if held != 0 {
		s.log.Error("session leaked memory", "bytes", held)
	}
}

// quiesce closes each path as soon as no task of the session can touch its volume. The session
// begins no further command, so its successor may log in. Until a path is closed, its logical unit
// answers BUSY to the successor; the others do not.
func (s *session) quiesce() {
	s.mu.Lock()
	all := s.paths
	s.paths = nil
	s.mu.Unlock()
	for _, p := range all {
		p.leave()
	}
	close(s.quiesced)
	for _, p := range all {
		s.abortPath(p, func() { go s.closePath(p) })
	}
	if s.target != nil {
		s.srv.cfg.Watch(s.target.name)
	}
}

// isQuiesced reports whether the session begins no further command.
func (s *session) isQuiesced() bool {
	select {
	case <-s.quiesced:
		return true
	default:
		return false
	}
}

// kill ends the session at once. Any goroutine may call it.
func (s *session) kill() {
	s.abandon()
	s.conn.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = true // if no goroutine is sending, none would notice that the connection is closed
	s.drained.Broadcast()
}

// stopGently lets the session finish its commands and then ends it.
func (s *session) stopGently() {
	s.stopping.Store(true)
	s.abandon()
	s.wake()
}

// finishGently waits until all commands are done and answered, and tells the initiator that the
// session ends, unless that is to be quiet. It does not wait for background work.
func (s *session) finishGently() {
	s.abandonDetached()
	s.awaitDrained()
	if s.quiet.Load() {
		return
	}
	s.mu.Lock()
	c := s.control(opAsync)
	c.head().put(16, reservedTag)
	c.hdr[36] = asyncDropAll
	binary.BigEndian.PutUint16(c.hdr[40:], timeToWait)
	s.send(c)
	s.mu.Unlock()
	s.flush()
	s.awaitDrained()
}

func (s *session) abandonDetached() {
	g := newCountdown(func() {})
	s.mu.Lock()
	s.abortLocked(g, true, func(t *task) bool { return t.Detached() })
	s.mu.Unlock()
	g.done()
}

// Asynchronous messages (RFC 7143, 11.9.1).
const (
	// asyncDropAll: the target is about to end all connections of the session.
	asyncDropAll = 3
	// timeToWait is how many seconds the initiator should wait before it logs in again.
	timeToWait = 1
)

// awaitDrained waits until all commands are done and answered. After the answer to a logout nothing
// more is sent.
func (s *session) awaitDrained() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.broken && (s.running > 0 || !s.outbox.empty()) && (!s.last || s.flushing) {
		s.drained.Wait()
	}
}

// drop aborts all tasks after the connection was lost. It does not wait for those at a device.
func (s *session) drop() {
	s.abortAll(func() {})
	s.dropAborted()
}
