package blockstore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/wire"
	"pstorage/internal/retry"
)

type linkState int32

const (
	linkTrying linkState = iota // not connected: being dialled
	linkUp
	linkDead // dialling has failed: the replicas there count as failed, and the server is dialled now and then
)

// link is the client's connection to one chunk server: one session at a time, shared by all
// volumes.
type link struct {
	steering
	delays delays

	c             *Client
	id            uint32
	state         atomic.Int32
	conn          atomic.Pointer[session]
	bytes         atomic.Int64  // of data in flight: the measure of the server's load
	slow          atomic.Int32  // calls in flight that may wait for a disk
	progressed    atomic.Bool   // a reply has shown, since the last check, that the server's disk works
	unresponsive  atomic.Bool   // dead because it left calls without an answer in several sessions
	absent        atomic.Bool   // the last dial has failed, so no call can wait for the server
	failures      atomic.Int64  // consecutive dials or probes that have failed
	failingSince  atomic.Int64  // the first of those, on the client's clock
	regained      atomic.Bool   // the session follows an outage of the network path
	redial        chan struct{} // asks for a dial now
	shortSessions int           // consecutive sessions that ended soon, or in silence
	wasSilent     bool          // the last session ended in silence: the next one has to pass a probe

	mu   sync.Mutex
	addr string
}

type session struct {
	Conn
	since  time.Time
	ping   wire.Call
	pinged atomic.Int64 // when the unanswered ping was sent, on the client's clock; 0: none is unanswered

	// Used only by link.late, on the client's clock.
	checked  int64 // time of the last check
	progress int64 // the server's disk has completed a request since this time

	replaced bool        // the session has ended only to make room for a better one
	givenUp  atomic.Bool // it has ended as the metadata servers say that the server is down
}

// outdated tells whether the session's connection is not protected as the cluster wants it now.
func (s *session) outdated() bool {
	c, ok := s.Conn.(interface{ Outdated() bool })
	return ok && c.Outdated()
}

// CompleteCalls handles the answer to a ping.
func (s *session) CompleteCalls([]*wire.Call) { s.pinged.Store(0) }

func (l *link) is(s linkState) bool { return linkState(l.state.Load()) == s }

// setAddress sets the server's address, as the metadata servers report it.
func (l *link) setAddress(addr string) {
	l.mu.Lock()
	changed := addr != "" && addr != l.addr
	if changed {
		l.addr = addr
	}
	l.mu.Unlock()
	if changed {
		l.retry()
	}
}

// reconsider counts a dead server as possibly up until it has been dialled once more.
func (l *link) reconsider() {
	if l.state.CompareAndSwap(int32(linkDead), int32(linkTrying)) {
		l.retry()
	}
}

// giveUp counts a server as dead that the metadata servers say is down, until it has been dialled
// again. A machine without power does not end its connections: each call would wait for its
// deadline.
func (l *link) giveUp() {
	l.absent.Store(true)
	// Set the state first. If it overwrites linkUp, that session is closed below, and run dials again.
	l.become(linkDead)
	if s := l.conn.Load(); s != nil {
		s.givenUp.Store(true)
		s.Close(errReportedDown)
	}
}

func (l *link) address() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addr
}

func (l *link) hasAddress() bool { return l.address() != "" }

// retry has a dead server dialled now.
func (l *link) retry() {
	retry.Wake(l.redial)
}

// run keeps the link connected until the client closes.
func (l *link) run(ctx context.Context) {
	cluster, wait := l.awaitClusterID(ctx), time.Duration(0)
	for ctx.Err() == nil {
		s, err := l.dial(ctx, cluster)
		l.absent.Store(err != nil)
		if err == nil && l.wasSilent {
			err = s.probe(ctx)
		}
		if err != nil {
			l.noteFailure()
			if l.become(linkDead) && ctx.Err() == nil {
				l.c.log.Warn("chunk server unreachable", "server", l.id, "error", err)
			}
			wait = redialInterval
		} else {
			l.regained.Store(l.failures.Swap(0) >= outageDials)
			wait = l.use(ctx, s)
		}
		l.pause(ctx, wait)
	}
}

// awaitClusterID retries until it succeeds or the client closes. A slow metadata server is no
// reason to count the chunk server as dead.
func (l *link) awaitClusterID(ctx context.Context) [16]byte {
	for first := true; ; first = false {
		attempt, cancel := context.WithTimeout(ctx, rpcTimeout)
		id, err := l.c.clusterID(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return id
		}
		if first {
			l.c.log.Warn("waiting for the metadata servers before connecting to a chunk server", "server", l.id, "error", err)
		}
		l.pause(ctx, redialInterval)
	}
}

func (l *link) pause(ctx context.Context, wait time.Duration) {
	if wait == 0 {
		return
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
	case <-l.redial:
	case <-ctx.Done():
	}
}

func (l *link) dial(ctx context.Context, cluster [16]byte) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	addr := l.address()
	if addr == "" {
		return nil, errNoAddress
	}
	conn, err := l.c.dial(ctx, addr, wire.Hello{ClusterID: cluster, Client: l.c.cfg.Identity.ID,
		Incarnation: l.c.cfg.Identity.Incarnation, Session: l.c.sessions.Add(1), Server: l.id})
	if err != nil {
		return nil, err
	}
	return &session{Conn: conn, since: time.Now(), checked: l.c.now()}, nil
}

// use runs a session until it ends, and returns how long to wait before the next.
func (l *link) use(ctx context.Context, s *session) time.Duration {
	l.conn.Store(s)
	l.unresponsive.Store(false)
	l.absent.Store(false) // giveUp may have set it since the dial
	l.become(linkUp)
	select {
	case <-l.redial: // the request to dial is fulfilled, and must not shorten a later pause
	default:
	}
	silence := l.watch(ctx, s)
	l.wasSilent = silence > 0
	l.conn.Store(nil)
	l.c.ends.Add(1) // before the next session begins
	if s.replaced {
		l.become(linkTrying)
		return 0
	}
	if s.givenUp.Load() {
		l.become(linkDead)
		return 0
	}
	if silence >= slowDeadline { // a new session would only have its calls wait as long
		l.shortSessions = 0
		l.become(linkDead)
		return redialInterval
	}
	life := time.Since(s.since)
	if life-silence >= shortLife {
		l.shortSessions = 0
	}
	if life < shortLife || silence > 0 {
		l.shortSessions++
	}
	if l.shortSessions > 1 { // it accepts sessions and then hangs up, or stays silent
		l.unresponsive.Store(silence > 0)
		l.become(linkDead)
		return redialInterval
	}
	l.become(linkTrying)
	return 0
}

// watch ends the session when a call has waited too long, and returns how long that was. It is
// slowDeadline or more if the server's disk hangs, though the server itself may answer pings.
func (l *link) watch(ctx context.Context, s *session) (silence time.Duration) {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.Closed():
			return silence
		case <-ctx.Done():
			s.Close(ErrClientClosed)
			<-s.Closed()
			return 0
		case <-tick.C:
			if !s.replaced && s.outdated() {
				s.replaced = true
				s.Close(errOutdated)
			}
			if age, late := l.late(s); late && !s.replaced {
				silence = age
				s.Close(fmt.Errorf("chunk server %d has not responded for %v", l.id, age))
			}
		}
	}
}

// noteProgress records a reply that shows that the server's disk works.
func (l *link) noteProgress(c *wire.Call) {
	if c.Err == nil && c.Status == wire.OK && (c.Op != wire.OpRead || c.Aux1 != wire.Cached) && !l.progressed.Load() {
		l.progressed.Store(true)
	}
}

// late reports whether the server has failed to answer in time. When a call has waited for a while,
// the client pings the server. As long as the server answers pings, calls get up to slowDeadline if
// one of them waits for a sync, or if the disk keeps completing other requests of this client.
func (l *link) late(s *session) (time.Duration, bool) {
	now := l.c.now()
	if l.progressed.Swap(false) {
		s.progress = s.checked
	}
	s.checked = now
	age := s.Oldest()
	if age < callDeadline/3 {
		return age, false
	}
	sent := s.pinged.Load()
	if sent == 0 {
		sent = now
		s.pinged.Store(now)
		s.ping = wire.Call{Op: wire.OpPing, Done: s}
		s.Send([]*wire.Call{&s.ping})
	}
	if l.slow.Load() == 0 && time.Duration(now-s.progress) >= callDeadline {
		return age, age >= callDeadline
	}
	return age, time.Duration(now-sent) >= callDeadline || age >= slowDeadline
}

func (l *link) become(s linkState) (changed bool) {
	if changed = l.state.Swap(int32(s)) != int32(s); changed {
		l.c.linkChanged()
	}
	return changed
}

// send hands calls to the session. Without a session the calls fail.
func (l *link) send(calls []*wire.Call) {
	if s := l.conn.Load(); s != nil {
		s.Send(calls)
		return
	}
	failCalls(calls, errLinkDown)
}

// failCalls completes calls that were not sent.
func failCalls(calls []*wire.Call, err error) {
	for _, c := range calls {
		c.Err = err
	}
	wire.HandBack(calls)
}
