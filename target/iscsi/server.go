package iscsi

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/target/internal/netio"
	"pstorage/target/internal/reservation"
	"pstorage/target/scsi"
)

// Defaults of Config.
const (
	DefaultPrefix       = "iqn.2014-04.com.pstorage:"
	defaultConnections  = 4096
	defaultLogins       = 256
	defaultQueue        = 128
	defaultSessionBytes = 64 << 20
	defaultTotalBytes   = 512 << 20
)

// Config of a Server.
type Config struct {
	Catalog      block.Catalog
	Targets      Targets               // nil: a target for each volume of the catalog, which is its LUN 1
	Logger       *slog.Logger          // nil: nothing is logged
	Registry     prometheus.Registerer // nil: nothing is measured
	TargetPrefix string                // without Targets: prefix of the targets' names, which end with the volume's; DefaultPrefix
	LikeLUN      LUN                   // without Targets: properties of the LUNs, apart from number and volume

	// Connections is how many connections may be open. Further ones are closed at once.
	Connections int
	// Logins is how many connections may be in the login phase. For a further one the oldest is
	// closed.
	Logins int
	// Queue is how many commands a session may have outstanding.
	Queue int
	// SessionBytes and TotalBytes limit the buffers of outstanding commands, of one session and of
	// all. A command that needs more than is left waits. Another half of TotalBytes may be used for
	// data that arrives early, and for replies that initiators do not read.
	SessionBytes, TotalBytes int64

	// Watch, if set, is called when the sessions of a target have changed. It must neither block nor
	// call the server.
	Watch func(target string)

	// Reservations saves persistent reservations; nil: they are lost with the server.
	Reservations scsi.Reservations
	// Claims keeps the claims of initiators; nil: they are lost with the server.
	Claims claim.Store
	// Relay is required if a target can be on standby.
	Relay Relay
}

func (c *Config) setDefaults() {
	put := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	put(&c.Connections, defaultConnections)
	put(&c.Logins, defaultLogins)
	put(&c.Queue, defaultQueue)
	c.TargetPrefix = cmp.Or(c.TargetPrefix, DefaultPrefix)
	if c.SessionBytes <= 0 {
		c.SessionBytes = defaultSessionBytes
	}
	if c.TotalBytes <= 0 {
		c.TotalBytes = defaultTotalBytes
	}
	c.SessionBytes = max(c.SessionBytes, block.MaxTransfer)
	c.TotalBytes = max(c.TotalBytes, c.SessionBytes)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Targets == nil {
		c.Targets = &volumeTargets{catalog: c.Catalog, prefix: c.TargetPrefix, like: c.LikeLUN, log: c.Logger}
	}
	if c.Watch == nil {
		c.Watch = func(string) {}
	}
	if c.Claims == nil {
		c.Claims = &claim.Memory{}
	}
	if c.Reservations == nil {
		c.Reservations = &reservation.Memory{}
	}
}

// Server is an iSCSI target portal for all volumes of a catalog.
type Server struct {
	cfg      Config
	log      *slog.Logger
	metrics  *metrics
	budget   budget
	overflow overflow
	acceptor netio.Acceptor
	records  reservation.Guard
	claims   claim.Tracker
	ctx      context.Context // ends with Shutdown
	cancel   context.CancelFunc

	mu       sync.Mutex
	closed   bool
	sessions map[uint16]*session     // by TSIH
	targets  map[string]*target      // in use, by name
	units    map[string]*unit        // open ones, by volume
	working  map[*unit]chan struct{} // units whose LUs work in the background; closed when that work has ended
	lastTSIH uint16
}

// New makes a server. It serves nothing until Serve is called.
func New(cfg Config) *Server {
	cfg.setDefaults()
	s := &Server{
		cfg: cfg, log: cfg.Logger, metrics: newMetrics(cfg.Registry),
		sessions: map[uint16]*session{}, targets: map[string]*target{}, units: map[string]*unit{}, working: map[*unit]chan struct{}{},
	}
	s.acceptor = netio.Acceptor{Connections: cfg.Connections, Logins: cfg.Logins, Handle: s.connection, Refused: s.metrics.refused.Inc, Log: s.log}
	s.claims.Store = cfg.Claims
	s.budget.free = cfg.TotalBytes
	s.overflow.free.Store(cfg.TotalBytes / 2)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Serve accepts connections until Shutdown, and then returns ErrClosed. It closes the listener.
func (s *Server) Serve(l net.Listener) error { return s.acceptor.Serve(l) }

// connection serves a connection: login, session, end.
func (s *Server) connection(c net.Conn) {
	log := s.log.With("peer", c.RemoteAddr().String())
	l := &login{srv: s, conn: c}
	err := s.login(l)
	s.acceptor.LoggedIn(c)
	if err != nil {
		s.metrics.loginFailures.Inc()
		log.Info("login failed", "initiator", l.initiator, "target", l.target, "err", err)
		if l.sess != nil {
			l.sess.leave()
		}
		return
	}
	l.sess.log = log.With("initiator", l.initiator, "target", l.target)
	l.sess.begin(l)
	l.sess.run()
}

// login limits the time that a connection may take to log in.
func (s *Server) login(l *login) error {
	ctx, cancel := context.WithTimeout(s.ctx, loginTimeout)
	defer cancel()
	l.conn.SetDeadline(time.Now().Add(loginTimeout))
	stop := context.AfterFunc(s.ctx, func() { l.conn.Close() })
	defer stop()
	if err := l.run(ctx); err != nil {
		return err
	}
	return l.conn.SetDeadline(time.Time{})
}

// Shutdown stops accepting connections, lets every session finish its commands, and ends the
// sessions. When ctx ends first, it closes the remaining connections and returns. Commands at a
// device are awaited even then, in the background.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	return s.acceptor.Wait(ctx, func() {
		all := func(string) bool { return true }
		s.halt(all)
		_ = s.awaitHalted(context.Background(), all)
	})
}

func (s *Server) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.cancel()
	s.acceptor.Stop()
	for _, sess := range s.sessions {
		sess.stopGently()
	}
}

// session returns the session with a handle, or nil.
func (s *Server) session(tsih uint16) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[tsih]
}

// addSession gives a session the handle of the one that it continues or, with 0, one that is not in
// use. There are far more handles than connections.
func (s *Server) addSession(x *session, tsih uint16) uint16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tsih != 0 && s.sessions[tsih] == nil {
		s.lastTSIH = tsih
	}
	for s.lastTSIH == 0 || s.sessions[s.lastTSIH] != nil {
		s.lastTSIH++
	}
	x.tsih = s.lastTSIH
	s.lastTSIH++
	s.sessions[x.tsih] = x
	s.metrics.sessions.Inc()
	if s.closed {
		x.stopGently()
	}
	return x.tsih
}

func (s *Server) removeSession(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[x.tsih] == x {
		delete(s.sessions, x.tsih)
		s.metrics.sessions.Dec()
	}
}
