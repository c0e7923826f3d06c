package nbd

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
	"pstorage/blockstore/clock"
	"pstorage/cs/wire/polling"
	"pstorage/internal/openfiles"
	"pstorage/internal/retry"
)

// acceptPause is how long Serve waits after an error, such as too few file descriptors.
const acceptPause = 50 * time.Millisecond

// fullLogInterval is the least time between two log lines about too many connections.
const fullLogInterval = time.Minute

// Server serves the volumes of a catalog.
type Server struct {
	catalog        block.Catalog
	log            *slog.Logger
	limits         Limits
	tls            TLS
	waitForSpace   bool
	claims         *claims
	memory         *memory
	metrics        *metrics
	clock          *clock.Clock
	heartbeatStart sync.Once
	lastHeartbeat  atomic.Int64 // last heartbeat; 0: there is none yet

	fullLoggedAt atomic.Int64 // last log line about too many connections; 0: none yet

	registry prometheus.Registerer // nil: none

	ctx    context.Context // ends when Shutdown begins
	cancel context.CancelFunc

	mu          sync.Mutex
	closing     bool
	listeners   map[net.Listener]struct{}
	negotiating []*negotiatingConn // the one that was silent for longest first
	open        int                // connections, in negotiation or transmission
	conns       map[*conn]struct{}
	uses        map[*use]struct{}
	exports     map[string]*export
	identified  map[Identity]*identifiedConn
	ended       sync.Cond     // signalled when open has decreased
	beat        chan struct{} // closed and replaced at each heartbeat
}

// New returns a server that serves nothing yet.
func New(cfg Config) *Server {
	s := &Server{
		catalog:    cfg.Catalog,
		log:        cfg.Logger,
		registry:   cfg.Registry,
		limits:     cfg.Limits.withDefaults(),
		clock:      clock.New(),
		listeners:  map[net.Listener]struct{}{},
		conns:      map[*conn]struct{}{},
		uses:       map[*use]struct{}{},
		exports:    map[string]*export{},
		identified: map[Identity]*identifiedConn{},
		beat:       make(chan struct{}),

		waitForSpace: cfg.WaitForSpace,
	}
	s.ended.L = &s.mu
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.tls = cfg.TLS.loggingExpiry(s.log)
	s.claims = newClaims(cfg, s.log)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.memory = newMemory(s.limits.TotalBytes, s.closeStuck)
	s.metrics = newMetrics(s)
	if s.registry != nil {
		if err := s.registry.Register(s.metrics); err != nil {
			s.log.Warn("nbd: cannot register metrics", "error", err)
		}
	}
	return s
}

// now returns the time in nanoseconds, on a clock of the server's own.
func (s *Server) now() int64 { return int64(s.clock.Awake()) }

// Serve accepts connections until the listener fails. It returns nil if Shutdown has closed the
// listener.
func (s *Server) Serve(l net.Listener) error {
	if !s.addListener(l) {
		_ = l.Close()
		return errShutdown
	}
	defer s.removeListener(l)
	guarded := openfiles.Guard(l, s.log)
	s.heartbeatStart.Do(s.heartbeat)
	for {
		nc, err := guarded.Accept()
		switch {
		case err == nil:
			s.admit(polling.Take(nc))
		case s.ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			s.log.Warn("nbd: cannot accept a connection", "listener", l.Addr(), "error", err)
			retry.Wait(s.ctx.Done(), acceptPause)
		}
	}
}

func (s *Server) addListener(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		s.listeners[l] = struct{}{}
	}
	return !s.closing
}

func (s *Server) removeListener(l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
}

// admit starts a connection, unless there are too many.
func (s *Server) admit(nc net.Conn) {
	s.mu.Lock()
	refused := s.closing || s.open >= s.limits.Connections
	mine := &negotiatingConn{server: s, nc: nc}
	var old []*negotiatingConn
	if !refused {
		s.open++
		s.negotiating = append(s.negotiating, mine)
		old = s.evictNegotiating()
	}
	s.mu.Unlock()
	closeNegotiating(old)
	if refused {
		s.refuse(nc)
		return
	}
	go s.handle(nc, mine)
}

// refuse closes a connection because there are too many. The client cannot tell that from a server
// that is down, so it is logged from time to time.
func (s *Server) refuse(nc net.Conn) {
	s.metrics.refused.Inc()
	now, told := s.now(), s.fullLoggedAt.Load()
	if s.ctx.Err() == nil && (told == 0 || now-told > int64(fullLogInterval)) && s.fullLoggedAt.CompareAndSwap(told, now) {
		s.log.Warn("nbd: connection limit reached; refusing new connections", "limit", s.limits.Connections, "client", nc.RemoteAddr())
	}
	_ = nc.Close()
}

// evictNegotiating removes and returns the negotiations beyond the limit: those that have waited
// longest for their clients. The caller holds s.mu.
func (s *Server) evictNegotiating() (old []*negotiatingConn) {
	n := 0
	for _, c := range s.negotiating {
		if !c.awaitsVolume {
			n++
		}
	}
	s.negotiating = slices.DeleteFunc(s.negotiating, func(c *negotiatingConn) bool {
		goes := !c.awaitsVolume && n > s.limits.Negotiating
		if goes {
			old = append(old, c)
			n--
		}
		return goes
	})
	return old
}

func closeNegotiating(all []*negotiatingConn) {
	for _, c := range all {
		_ = c.nc.Close()
	}
}

// handle serves a connection from its negotiation to its end.
func (s *Server) handle(nc net.Conn, mine *negotiatingConn) {
	log := s.log.With("client", nc.RemoteAddr().String())
	a, err := s.negotiate(nc, mine)
	switch {
	case err != nil:
		s.metrics.failed(err)
		level := slog.LevelDebug
		if errors.Is(err, errCertificates) {
			level = slog.LevelError // of the server, not of the client
		} else if errors.Is(err, errRevoked) {
			level = slog.LevelWarn
		}
		log.Log(s.ctx, level, "nbd: negotiation ended", "error", err)
	default:
		s.transmit(nc, a, log.With("volume", a.info.Name, "certificate", a.secure.name()))
	}
	_ = nc.Close()
	mine.release()
	s.mu.Lock()
	s.open--
	s.ended.Broadcast()
	s.mu.Unlock()
}

// negotiate performs the handshake, with a time limit for each option.
func (s *Server) negotiate(nc net.Conn, mine *negotiatingConn) (*handshakeResult, error) {
	defer s.negotiated(mine)
	client, at := clientAt(nc), context.WithValue(s.ctx, localKey{}, nc.LocalAddr())
	n := &negotiation{catalog: s.catalog, stream: nc, own: mine, quickAck: func() { acknowledgeNow(nc) }}
	n.begin = func() (context.Context, context.CancelFunc, error) {
		s.markActive(mine)
		ctx, cancel := context.WithTimeout(WithClient(at, client), s.limits.Negotiation)
		return ctx, cancel, nc.SetDeadline(time.Now().Add(s.limits.Negotiation))
	}
	var secure *tlsLink
	n.mode = s.tls.Mode
	n.upgrade = func(ctx context.Context) (_ io.ReadWriter, err error) {
		if secure, err = handshake(ctx, nc, s.tls.Config); err != nil {
			return nil, err
		}
		client.Certificate = secure.name()
		return secure.conn, nil
	}
	a, err := n.run()
	if err != nil {
		return nil, err
	}
	a.secure, a.own = secure, mine
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return nil, errors.Join(err, a.close())
	}
	return a, nil
}

// markActive notes that a negotiating client is not silent, so that others are evicted before it.
func (s *Server) markActive(mine *negotiatingConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.negotiating, mine); i >= 0 {
		s.negotiating = append(slices.Delete(s.negotiating, i, i+1), mine)
	}
}

func (s *Server) negotiated(mine *negotiatingConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.negotiating = slices.DeleteFunc(s.negotiating, func(c *negotiatingConn) bool { return c == mine })
}

// transmit serves requests until the connection ends, and then closes the volume.
func (s *Server) transmit(nc net.Conn, a *handshakeResult, log *slog.Logger) {
	err := s.serve(nc, a, log)
	a.endedByClient = endedByClient(nc, err)
	if closeErr := a.close(); closeErr != nil {
		log.Warn("nbd: cannot close the volume", "error", closeErr)
	}
	if err != nil {
		log.Info("nbd: connection failed", "error", err)
	} else {
		log.Info("nbd: client disconnected")
	}
}

func (s *Server) serve(nc net.Conn, a *handshakeResult, log *slog.Logger) error {
	l, err := newLink(nc, a.secure)
	if err != nil {
		return err
	}
	c := newConn(s, s.export(a.info.Name), a.features, a.device, l)
	c.nc, c.about, c.named = nc, a.contexts, a.own.mine != nil
	c.sentEarlyByte = a.earlyByte
	a.claim.transmits(c)
	if !s.addConn(c, a.own.mine, a.use) {
		c.cancel()
		s.removeConn(c)
		return errShutdown
	}
	log.Info("nbd: client connected", "size", a.device.Size(), "structured", a.structured, "extended", a.extended, "encrypted", a.secure != nil)
	leave, err := block.Join(c.ctx, a.device, c.describe(block.ConnectionID(a.own.as), a.own.replaces))
	if err != nil {
		s.removeConn(c)
		return c.endCause()
	}
	defer leave()
	stop := block.OnLoss(a.device, c.endForLostWrites)
	err = c.serve()
	stop()
	s.removeConn(c)
	switch interrupted := errors.Is(err, os.ErrDeadlineExceeded); {
	case interrupted && c.lostWrites.Load():
		return errLostWrites
	case interrupted && s.ctx.Err() != nil:
		return errShutdown
	}
	return err
}

func (s *Server) addConn(c *conn, mine *identifiedConn, u *use) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || u.left {
		return false
	}
	s.conns[c], u.conn = struct{}{}, c
	if mine != nil {
		mine.conn = c
	}
	return true
}

// removeConn adds the connection's counters to the totals of its export.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.export.total.add(&c.counters)
	c.export.users--
	c.export.ended = s.now()
}

// closeStuck ends the connections whose clients have not moved a byte for too long.
func (s *Server) closeStuck() {
	s.mu.Lock()
	var stuck []*conn
	for c := range s.conns {
		if c.stuck(s.now(), int64(s.limits.Stuck)) {
			stuck = append(stuck, c)
		}
	}
	s.mu.Unlock()
	for _, c := range stuck {
		c.fail(errStuck)
	}
}

// Shutdown stops accepting connections, ends negotiations, lets every connection finish the
// requests that it has read, and closes it. When ctx ends first, it closes the connections at once
// and returns the error of ctx. Devices are closed even then, after they have completed their
// requests.
func (s *Server) Shutdown(ctx context.Context) error {
	s.beginShutdown()
	if s.registry != nil {
		s.registry.Unregister(s.metrics)
	}
	stop := context.AfterFunc(ctx, func() {
		s.closeAll()
		s.mu.Lock()
		s.ended.Broadcast()
		s.mu.Unlock()
	})
	defer stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.open > 0 && ctx.Err() == nil {
		s.ended.Wait()
	}
	if s.open > 0 {
		return ctx.Err()
	}
	return nil
}

func (s *Server) beginShutdown() {
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for l := range s.listeners {
		closeQuietly(l)
	}
	closeNegotiating(s.negotiating)
	for c := range s.conns {
		c.interrupt()
	}
}

func (s *Server) closeAll() {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		c.fail(errShutdown)
	}
}

func closeQuietly(c io.Closer) { _ = c.Close() }
