package wire

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire/polling"
	"pstorage/internal/retry"
	"pstorage/meta/rules"
)

const (
	// DefaultMaxConns is the most connections of a server: of 10,000 clients, 1,000 other chunk
	// servers, and those that come back before their old connections have ended.
	DefaultMaxConns = 16384
	// FilesPerConn is how many files a connection keeps open: its socket, and two that tell when
	// that is ready (package polling).
	FilesPerConn = 3
	// DefaultMaxWorkers is the number of workers that busy volumes share. As many more are reserved
	// for volumes that have none.
	DefaultMaxWorkers = 128
	// acceptPause is the pause after a failed accept (too many open files).
	acceptPause = 50 * time.Millisecond
)

// ServerConfig of a Server.
type ServerConfig struct {
	Engine     storeapi.DataPath
	ClusterID  [16]byte
	Server     uint32       // the chunk server's number
	Logger     *slog.Logger // nil: silent
	MaxConns   int          // 0: DefaultMaxConns
	MaxWorkers int          // 0: DefaultMaxWorkers
	LeftOut    rules.Set    // by tests
	// Permit tells whether the other side of a connection may open the session that it asks for.
	// Nil: everybody may.
	Permit func(nc net.Conn, hello *Hello) error
	// Load is reported to the peers that read from this server. Nil: Light.
	Load func() Load
	// Ask sends the metadata servers the question whether this server is current. It returns the
	// question's number, from 1 on, for Confirm, and does not wait for the answer. Nil: no question
	// is asked.
	Ask func() uint64
	// BeforeAtomic, if set, is called with the arguments of each WriteAtomic before the engine is.
	BeforeAtomic func(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte)
}

// readier is an Engine that knows whether a write would have to wait for the disk. Such writes go
// to workers.
type readier interface {
	Ready(id chunk.ID, layer, off, length uint32) bool
}

// Server serves the data path of one engine on any number of listeners. Until Admit(true), or a
// Confirm, it answers NotAdmitted.
type Server struct {
	cfg          ServerConfig
	log          *slog.Logger
	ready        readier              // nil: the engine does not know, and every write is done in place
	batchWriter  storeapi.BatchWriter // nil: the engine has no batches
	groupSyncer  storeapi.GroupSyncer // nil: each durable write syncs by itself
	stats        Stats
	starved      starved
	confirmation confirmation
	sessions     sessions
	turningAway  chan struct{} // holds one element for each connection that is told that there are too many
	complained   atomic.Int64  // when the log had a line about that (Unix time, ns)
	workers      workers
	cold         coldReads
	pace         pace
	born         time.Time                  // base for reading only the monotonic clock
	heldBytes    atomic.Int64               // sum of serverConn.heldBytes
	lastReader   atomic.Pointer[serverConn] // the connection that has read last
	directReads  sync.RWMutex               // held shared while a sender reads from the engine itself (InProcessConn), and exclusively by Close, for good

	mu        sync.Mutex
	closed    bool
	listeners map[net.Listener]struct{}
	conns     map[*serverConn]struct{}
	stop      chan struct{}
	all       sync.WaitGroup // connections, each of which waits for its jobs
}

// NewServer makes a server.
func NewServer(cfg ServerConfig) *Server {
	cfg.MaxConns = cmp.Or(cfg.MaxConns, DefaultMaxConns)
	cfg.MaxWorkers = cmp.Or(cfg.MaxWorkers, DefaultMaxWorkers)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, log: cfg.Logger, workers: workers{limit: cfg.MaxWorkers}, born: time.Now(), listeners: make(map[net.Listener]struct{}),
		turningAway: make(chan struct{}, maxTurnedAway), conns: make(map[*serverConn]struct{}), stop: make(chan struct{})}
	s.ready, _ = cfg.Engine.(readier)
	s.groupSyncer, _ = cfg.Engine.(storeapi.GroupSyncer)
	s.batchWriter, _ = cfg.Engine.(storeapi.BatchWriter)
	if e, ok := cfg.Engine.(storeapi.QueueReader); ok {
		s.cold.queue = e.NewReadQueue(s.cold.complete)
	}
	return s
}

// Stats returns the server's counters.
func (s *Server) Stats() *Stats { return &s.stats }

// Serve accepts connections until the listener fails or the server is closed (ErrClosed).
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		l.Close()
		return ErrClosed
	}
	s.listeners[l] = struct{}{}
	s.mu.Unlock()
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			s.start(polling.TakeBlocking(nc))
		case errors.Is(err, net.ErrClosed):
			return s.listenerEnd(l, err)
		default:
			s.log.Warn("accept failed", "address", l.Addr(), "error", err)
			retry.Wait(s.stop, acceptPause)
		}
	}
}

func (s *Server) listenerEnd(l net.Listener, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
	if s.closed {
		return ErrClosed
	}
	return fmt.Errorf("wire: listener %v: %w", l.Addr(), err)
}

// start serves a connection on a new goroutine; nil: the connection was refused.
func (s *Server) start(nc net.Conn) *serverConn {
	s.mu.Lock()
	if s.closed || len(s.conns) >= s.cfg.MaxConns {
		closed := s.closed
		s.mu.Unlock()
		s.stats.Refused.Add(1)
		if closed {
			nc.Close()
		} else {
			s.turnAway(nc)
		}
		return nil
	}
	sc := &serverConn{srv: s, whole: nc, writesDone: make(chan struct{}), allDone: make(chan struct{}), replaced: make(chan struct{})}
	sc.nc, sc.sealed = below(nc)
	sc.shrunk.L = &sc.mu
	sc.commits.init(sc)
	s.conns[sc] = struct{}{}
	s.all.Add(1)
	s.mu.Unlock()
	s.stats.Conns.Add(1)
	go sc.run()
	return sc
}

// Clients returns the connections of clients, as they were accepted; not those of peers.
func (s *Server) Clients() (all []net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sc := range s.conns {
		if sc.uses.Load() {
			all = append(all, sc.whole)
		}
	}
	return all
}

// left removes a connection whose session has ended.
func (s *Server) left(sc *serverConn) {
	s.stats.Conns.Add(-1)
	s.lastReader.CompareAndSwap(sc, nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, sc)
}

// Close ends listeners, connections and workers, and waits for them. Afterwards no request is being
// applied.
func (s *Server) Close() {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		s.directReads.Lock()
		close(s.stop)
		for l := range s.listeners {
			l.Close()
		}
		for sc := range s.conns {
			sc.end()
		}
	}
	s.mu.Unlock()
	s.all.Wait()
}
