package cs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/packer"
	"pstorage/cs/smart"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/internal/lockfile"
	"pstorage/internal/opendir"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// Engine is the interface of a chunk store, as the server uses it.
type Engine interface {
	store.Engine
	storeapi.OwnTabler
	// Packing returns the operations that change the packs of replicas.
	Packing() store.Packing
	// BumpAll sets the versions of replicas in one transaction, and returns one error for each.
	BumpAll(bumps []store.Bump) []error
	// ReplicaCount returns the number of replicas, without waiting for the disk.
	ReplicaCount() uint64
	// SyncReplica makes a syncing replica of exactly this version durable, with all blocks that were
	// pulled or written.
	SyncReplica(id chunk.ID, version uint64) error
	// CatchUp stores blocks of a sound member in an unverified one, and FinishCatchUp makes that
	// sound.
	CatchUp(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) error
	FinishCatchUp(id chunk.ID, version uint64, unflushed uint32, member store.Other) error
	// Quarantine marks a replica as bad. It becomes stale, is not used as the base of a rebuild, and
	// its files are set aside when it is removed (R10).
	Quarantine(id chunk.ID) error
	// Verify reads a replica in sync from the disk and compares it with its sums. It calls pace before
	// each read. If how is given, it also repairs bad blocks.
	Verify(id chunk.ID, pace func(bytes int) error, how *store.Mending) (store.Verified, error)
	// ReplaceBlock replaces one block of a replica in sync, atomically and durably. The layer may be
	// frozen.
	ReplaceBlock(id chunk.ID, a storeapi.Access, with store.Replacement) error
	// NextToVerify returns at most n replicas to verify next. Dates returns, by file, when its
	// replicas here were verified.
	NextToVerify(n int) []chunk.ID
	Dates() map[uint64]store.Dates
}

// Config of a Server.
type Config struct {
	Dir     string
	MDS     []string                 // client addresses of the metadata servers; unused if Meta is given
	Learned func(addresses []string) // called when the list of metadata servers has changed; may be nil
	// Networks is called with the cluster's networks (client.WithNetworks); may be nil.
	Networks func(back, front string)
	Resolve  func() ([]string, error) // returns their present addresses, called while none answers; nil: addresses do not change
	// Connected is called with the connection to the metadata servers, before the store is open.
	// May be nil.
	Connected func(grpc.ClientConnInterface)
	Address   string // to listen at: HOST:PORT (port 0: any) or unix:/path; empty: any port of loopback
	Socket    string // path of a unix socket to listen at as well; empty: none
	// Advertise is the address that clients are told; empty: the one that the server listens at.
	Advertise string
	Logger    *slog.Logger
	Registry  prometheus.Registerer // may be nil
	Disks     *smart.Monitor        // is told the folders of the store and of its journal; may be nil
	// InsecureNetwork allows addresses other than loopback, although the cluster is not closed.
	InsecureNetwork bool
	Node            *trust.Node // how the server proves who it is; nil: with the machine's credentials
	Version         string      // of the program
	// FailureDomain returns the server's failure domain. It is called again and again, as the machine
	// may be moved. Nil: the host of the server's identity.
	FailureDomain func() (FailureDomain, error)
	// Replaying is called each second while Start replays the write journal, with the bytes replayed
	// so far and an estimate of the total. It is not called while the replay makes no progress. May be
	// nil.
	Replaying func(done, total int64)
	// ServersInProcess is how many chunk servers share the limit on open files; 0: one.
	ServersInProcess int

	// Meta and Engine replace the client of the metadata servers and the store in Dir, for tests. The
	// server does not close a given Engine.
	Meta   metapb.ChunkServersClient
	Engine Engine
	// PullStreams is how many rebuilds run at once; 0: DefaultPullStreams.
	PullStreams int

	// A simulation replaces the disk and the network with these, and can leave out safety rules.
	Disk     disk.FS                         // holds the store; nil: the operating system's, in Dir
	Listener net.Listener                    // instead of Address
	Dial     Dialer                          // connects to other chunk servers; nil: over TCP
	Wrap     func(store *store.Store) Engine // wraps the store
	Tune     func(*store.Options)            // changes the options of the store
	LeftOut  rules.Set
}

// Dialer connects to the address of another chunk server.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// Server is a running chunk server.
type Server struct {
	cfg    Config
	log    *slog.Logger
	id     Identity
	lock   *lockfile.Lock
	engine Engine
	close  []io.Closer // closed in this order, after the data path and the attachment
	data   *wire.Server
	guard  *access.Guard
	listen []net.Listener
	meta   metapb.ChunkServersClient
	boot   []byte
	fs     uint64 // fileSystem
	born   uint64 // incarnation

	chunkFiles     int  // how many the store keeps open
	ownJournal     bool // the store has a journal other than an internal one
	droppedJournal atomic.Pointer[error]
	generation     generation
	covered        covered
	health         diskHealth
	collisions     collisionQuota
	questions      questions
	progress       commandProgress
	reportedDomain atomic.Pointer[FailureDomain] // last reported to the metadata servers
	domainError    string                        // last error of cfg.FailureDomain, "" after success

	stop      context.CancelFunc
	wg        sync.WaitGroup
	peers     *peers
	pulls     *pulls
	packs     packs
	merger    merger
	committed *position.Record // last committed position seen
	throttle  *throttle
	count     counters
	metrics   *collector
	meters    meters
	closed    sync.Once
	failed    chan struct{}
	removed   error // why the server was removed from the cluster; set before failed is closed
	err       error

	mu          sync.Mutex
	badReplicas map[chunk.ID]badReplica // found since the start, and not recreated, demoted or removed
	unreported  []chunk.ID              // the ones not reported yet on this attachment
	news        chan struct{}           // signals that unreported is not empty
}

// counters has the server's counters, besides those of the data path.
type counters struct {
	attached    atomic.Bool
	attachments atomic.Uint64
	beats       atomic.Uint64 // heartbeats sent
	pulled      atomic.Uint64 // bytes
	pullsDone   atomic.Uint64
	pullsFailed atomic.Uint64
	scrubbed    scrubbed
	diskErrors  atomic.Uint64
	merged      atomic.Uint64 // replicas
}

// Start opens the chunk server in cfg.Dir and serves it until Close. It does not wait for the
// metadata servers. The replay of a write journal may take long. If ctx ends before it is done,
// Start fails, and the next start goes on from there.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{cfg: cfg, log: cfg.Logger, born: uint64(time.Now().UnixNano()), badReplicas: make(map[chunk.ID]badReplica),
		news: make(chan struct{}, 1), failed: make(chan struct{})}
	s.questions.init()
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.shut())
	}
	for _, l := range s.listen {
		s.wg.Go(func() {
			if err := s.data.Serve(l); !errors.Is(err, wire.ErrClosed) {
				s.log.Error("data listener failed", "error", err)
			}
		})
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	s.wg.Go(func() { s.attach(run) })
	s.wg.Go(func() { s.merge(run) })
	s.wg.Go(func() { s.syncCommitted(run) })
	s.wg.Go(func() { s.reclaim(run) })
	s.wg.Go(func() { s.reportDiskFaults(run) })
	s.wg.Go(func() { s.throttle.clients.run(run) })
	return s, nil
}

// open acquires the server's resources. If it fails, shut releases those that were acquired.
func (s *Server) open(ctx context.Context) (err error) {
	if s.id, err = LoadIdentity(s.cfg.Dir); err != nil {
		return err
	}
	s.log = s.log.With("cs", s.id.Server)
	if s.lock, err = lockfile.Take(filepath.Join(s.cfg.Dir, lockName)); err != nil {
		return err
	}
	if err = s.fitOpenFiles(); err != nil {
		return err
	}
	s.openGuard()
	if err = s.openCommitted(); err != nil {
		return err
	}
	if err = s.openMeta(); err != nil {
		return err
	}
	s.packs.open(s.meta, s.cfg.LeftOut)
	if err = s.openEngine(ctx); err != nil {
		return err
	}
	s.data = wire.NewServer(wire.ServerConfig{Engine: s.engine, ClusterID: s.id.ClusterID, Server: s.id.Server,
		Logger: s.log, LeftOut: s.cfg.LeftOut, Load: func() wire.Load { return s.throttle.clients.level() }, Ask: s.questions.ask, Permit: s.guard.Permit,
		MaxConns: transport.Fitting(wire.DefaultMaxConns, wire.FilesPerConn, s.chunkFiles+otherFiles, s.log), BeforeAtomic: s.saveCollisions})
	s.throttle = newThrottle(func() clientLoad { return clientLoadOf(s.data.Stats()) })
	s.peers = newPeers(wire.Hello{ClusterID: s.id.ClusterID, Incarnation: s.born, Peer: true}, s.dial)
	s.pulls = newPulls(s.cfg.PullStreams)
	s.packs.links.peers, s.packs.packer = s.peers, packer.New(s.engine, s.packs.reader, s.cfg.LeftOut)
	s.merger.init()
	if err = s.openListeners(); err != nil {
		return err
	}
	if err = s.monitorDisks(); err != nil {
		return err
	}
	return s.register()
}

func (s *Server) openEngine(ctx context.Context) error {
	fsys := s.cfg.Disk
	if fsys == nil {
		// The disk monitor notices an unmount only after seconds, and a short one not at all.
		dir, err := opendir.Open(s.cfg.Dir)
		if err != nil {
			return err
		}
		fsys, s.close = disk.OS{Dir: dir}, append(s.close, dir)
	}
	boot, err := fsys.Boot()
	if err != nil {
		return err
	}
	s.boot = []byte(boot)
	if s.engine = s.cfg.Engine; s.engine != nil {
		return nil
	}
	folder := filepath.Join(s.cfg.Dir, storeName)
	reporter := s.reportReplay(ctx)
	o := store.Options{Logger: s.log, OnBadReplica: s.onBadReplica, Replaying: reporter.progress(ctx),
		MaxFiles: s.chunkFiles, MaxTableBytes: tableMemory(s.cfg.ServersInProcess), OnProgress: s.progress.step,
		Packs: s.packs.reader, LeftOut: s.cfg.LeftOut}
	if s.cfg.Disk == nil && disk.OverwritesInPlace(folder) { // elsewhere a journal needs new space all the time, or a sync is free
		o.InternalJournal, o.OnJournalDropped = store.InternalJournal, func(cause error) { s.droppedJournal.Store(&cause) }
	}
	if s.cfg.Disk == nil {
		o.HeldReserve = store.HeldReserve
	}
	if s.cfg.Tune != nil {
		s.cfg.Tune(&o)
	}
	st, err := store.Open(fsys, folder, o)
	reporter.end()
	if err != nil {
		return fmt.Errorf("chunk store in %s: %w", s.cfg.Dir, err)
	}
	if s.cfg.Disk == nil {
		s.fs = fileSystem(folder, boot)
		s.meters.watchDisk(folder)
		s.meters.loadSpeed(s.cfg.Dir)
		s.watchHealth(folder, st.JournalDir())
		if disk.Unjournaled(folder) {
			s.log.Warn("the file system has no journal; a power failure can destroy entire replica files",
				"dir", folder, "advice", "add a journal with tune2fs -j, or use XFS")
		}
	}
	s.close = slices.Insert(s.close, 0, io.Closer(st))
	if err := s.generation.open(st, s.cfg.Dir, boot); err != nil {
		return fmt.Errorf("chunk store in %s: %w", s.cfg.Dir, err)
	}
	s.engine, s.health.store, s.ownJournal = st, st, st.JournalDir() != ""
	if s.cfg.Wrap != nil {
		s.engine = s.cfg.Wrap(st)
	}
	return nil
}

func (s *Server) openMeta() error {
	if s.meta = s.cfg.Meta; s.meta != nil {
		return nil
	}
	c, err := client.New(s.cfg.MDS, client.WithNode(discovery.Paths("", s.id.Cluster)),
		client.WithLearned(s.cfg.Learned), client.WithNetworks(s.cfg.Networks), client.WithResolver(s.cfg.Resolve))
	if err != nil {
		return err
	}
	s.meta = c
	s.close = append(s.close, c)
	if s.cfg.Connected != nil {
		s.cfg.Connected(c)
	}
	return nil
}

func (s *Server) openListeners() error {
	if s.cfg.Listener != nil {
		s.listen = append(s.listen, s.guard.Listen(s.cfg.Listener))
		return nil
	}
	addrs := []string{s.cfg.Address}
	if s.cfg.Socket != "" {
		addrs = append(addrs, "unix:"+s.cfg.Socket)
	}
	for _, addr := range addrs {
		l, err := s.listenAt(addr)
		if err != nil {
			return fmt.Errorf("chunk server %d: %w", s.id.Server, err)
		}
		s.listen = append(s.listen, l)
	}
	if at, isTCP := s.listen[0].Addr().(*net.TCPAddr); isTCP {
		if l, err := s.guard.ListenLocally(at.String()); err != nil {
			s.log.Warn("cannot open the socket for this host's clients; they will use TCP", "error", err)
		} else {
			s.listen = append(s.listen, l)
		}
	}
	return nil
}

// Addr returns the address that clients are told.
func (s *Server) Addr() string {
	if s.cfg.Advertise != "" {
		return s.cfg.Advertise
	}
	return dialAddress(s.listen[0])
}

// ConnectInProcess opens a session for a client in the server's own process, without sockets.
func (s *Server) ConnectInProcess(ctx context.Context, hello wire.Hello) (*wire.InProcessConn, error) {
	return s.data.ConnectInProcess(ctx, hello)
}

// ID returns the server's number in the cluster.
func (s *Server) ID() uint32 { return s.id.Server }

// Failed returns a channel that is closed when the server was removed from the cluster, and cannot
// go on. Close then returns the reason.
func (s *Server) Failed() <-chan struct{} { return s.failed }

// Close ends the server. It closes the store only when no request or command is being applied any
// more.
func (s *Server) Close() error {
	s.closed.Do(func() {
		s.stop()
		s.packs.end()
		s.data.Close()
		s.wg.Wait()
		s.err = errors.Join(s.removed, s.shut())
	})
	return s.err
}

// shut releases the server's resources.
func (s *Server) shut() error {
	var errs []error
	s.unregister()
	s.health.close()
	for _, l := range s.listen {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	s.packs.close()
	if s.peers != nil {
		s.peers.close()
	}
	for _, c := range s.close {
		errs = append(errs, c.Close())
	}
	if s.lock != nil {
		s.lock.Release()
	}
	return errors.Join(errs...)
}
