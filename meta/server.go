package meta

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"pstorage/internal/diskprobe"
	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/monitoring/load"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
	"pstorage/meta/snapshots/liveness"
	"pstorage/meta/trust/transport"
)

// Version is what a server tells others if its Config has none.
const Version = "unknown"

const (
	// closeTimeout is how long Close waits for Raft and the stores of a server that has failed.
	closeTimeout = 1500 * time.Millisecond
	// syncTimeout is how long it waits otherwise: a busy disk can take that long to sync.
	syncTimeout = 30 * time.Second
)

// Config configures a metadata server.
type Config struct {
	Dir             string
	Address         string // IP:PORT for other metadata servers; empty: the one given to Create
	ClientAddress   string // IP:PORT for everyone else; empty: the port after Address
	Logger          *slog.Logger
	Registry        prometheus.Registerer
	InsecureNetwork bool // listen beyond loopback, although the cluster is not closed
	// TakeOver takes over files that a client has left unclean; nil: these wait for their next holder.
	TakeOver leader.TakeOver
	// EndedClient is the last client of a front end that runs in this process, before its restart.
	EndedClient *metapb.Client
	// FillCopy copies data to shorten chains of parents; nil: they are not shortened.
	FillCopy leader.FillCopy
	// Compactor frees the blocks of deleted snapshots that nothing reads; nil: they stay.
	Compactor liveness.Compactor

	// Report writes this process's report about itself: a tar archive, compressed by gzip. Nil: there
	// are no reports.
	Report func(io.Writer) error

	// Version of the software, told to others.
	Version string

	// Receivers returns those who get the cluster's events while this server leads. Nil: nobody does.
	Receivers events.Receivers

	// Machine returns the id of the node that the server runs on, nil if the machine has not joined.
	Machine func() []byte

	// Host is the name of the server's host in failure domains, and HostName that for people.
	Host, HostName string

	// Seen has what chunk servers that start in the same process have seen committed, so that this
	// server need not wait for them.
	Seen []position.Claim

	// Listener and Transport replace the addresses in tests.
	Listener  net.Listener
	Transport raft.Transport
	Reach     []client.Option // options to reach the other metadata servers' listeners for clients
	LeftOut   rules.Set
	Level     uint64 // level of another version, in tests; 0: fsm.Level
	disk      consensus.Disk
	pace      pace // of a change of the certificate authority; zero: the usual one
}

// Server is a running metadata server.
type Server struct {
	config   Config
	identity *identity
	log      *slog.Logger
	lock     *lockfile.Lock
	node     *consensus.Node
	prover   *consensus.Prover
	probe    *diskprobe.Monitor // nil with a test's transport
	listener net.Listener
	grpc     *grpc.Server
	metrics  *metrics
	leader   atomic.Pointer[leading]
	load     *load.Meter
	routes   *consensus.Routes
	key      *clusterKey
	calls    activeCalls

	networks        atomic.Pointer[networksKept]
	protection      *protection
	unauthenticated unauthenticated
	copies          copiedNodes
	oldPrograms     oldPrograms
	refusals        transport.Refusals
	judged          chan struct{} // judge has ended

	passwords     passwords
	stranded      strandedHosts
	disk          atomic.Pointer[metapb.DiskSpace]                 // of the directory, as last measured
	link          atomic.Pointer[func(revoked func() bool) string] // makes a link to the web console; nil: there is none
	consoleHealth atomic.Pointer[health.Source]                    // see Console.Watch; nil: there is none
	unreachable   atomic.Pointer[unreachableHandover]              // nil: there was none
	wrongDateAt   atomic.Pointer[time.Time]                        // of the last handover by handOverIfDateIsWrong

	stop    context.CancelFunc
	absent  chan struct{} // presence has ended
	proving chan struct{} // closed when the member is proven (consensus.Prover), or never will be
	stopped chan struct{} // the node is no longer followed
	failed  chan struct{}
	failure error
	once    sync.Once
	closing sync.Once
	closed  error
}

// Start runs the metadata server of a folder until Close. It returns when the server listens. The
// only server of a cluster leads a moment later.
func Start(ctx context.Context, c Config) (s *Server, err error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Version = cmp.Or(c.Version, Version)
	if c.Receivers == nil {
		c.Receivers = func() ([]events.Receiver, error) { return nil, nil }
	}
	s = &Server{config: c, log: c.Logger, refusals: transport.Refusals{Log: c.Logger}, stopped: make(chan struct{}),
		absent: make(chan struct{}), proving: make(chan struct{}), judged: make(chan struct{}), failed: make(chan struct{}), stop: func() {}}
	defer func() {
		if err != nil {
			close(s.stopped)
			close(s.absent)
			close(s.proving)
			close(s.judged)
			err = errors.Join(adviseOnDamage(err), s.Close())
			s = nil
		}
	}()
	if err := s.claimDirectory(c.Dir); err != nil {
		return s, err
	}
	if s.routes, err = consensus.LoadRoutes(c.Dir); err != nil {
		return s, err
	}
	s.prover, err = consensus.OpenProver(consensus.ProverConfig{Dir: c.Dir, ClusterID: s.identity.ClusterID[:], Member: s.identity.Node,
		Log: s.log, LeftOut: c.LeftOut})
	if err != nil {
		return s, err
	}
	s.key = loadKey(c.Dir, s.log)
	if s.protection, err = loadProtection(c.Dir, s.identity, s.key, s.log); err != nil {
		return s, err
	}
	_ = smallfile.SealJSONFile(filepath.Join(c.Dir, protectionFile)) // the file is as usable without
	s.protection.endpoint.Refused, s.refusals.Told = s.refused, s.refused
	if wasRemoved(c.Dir) {
		return s, removedError(c.Dir, s.identity)
	}
	if s.config.Address == "" {
		s.config.Address = s.identity.Address
	}
	networks, err := readNetworks(c.Dir)
	if err != nil {
		return s, err
	}
	s.networks.Store(&networks)
	if err := s.listen(); err != nil {
		return s, err
	}
	s.node.Transport.OnResync(s.resynced)
	s.load = load.NewMeter(s.node.Watched.Written)
	s.metrics = newMetrics(s)
	if err := s.metrics.register(c.Registry); err != nil {
		return s, err
	}
	s.serve()
	var follow context.Context
	follow, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	for _, c := range c.Seen {
		s.prover.Receive(c.Encode())
	}
	go func() {
		defer close(s.proving)
		if err := s.prover.Run(follow, s.failed, proverPeers{s}); err != nil {
			s.breakDown(err)
		}
	}()
	go func() {
		defer close(s.stopped)
		s.node.Follow(follow, s.failed, leadership{s})
	}()
	go s.presence(follow)
	go s.judge(follow)
	return s, nil
}

// ClientAddr returns the address at which clients and chunk servers reach this server.
func (s *Server) ClientAddr() string { return s.listener.Addr().String() }

// Leading tells whether this server answers clients now.
func (s *Server) Leading() bool { return s.leader.Load() != nil }

// View reads this server's copy of the state machine, which may lag behind the leader's.
func (s *Server) View(read func(*fsm.View) error) error { return s.node.Machine.View(read) }

// Failed is closed when the server cannot go on, for example because its database has failed. Close
// returns the reason.
func (s *Server) Failed() <-chan struct{} { return s.failed }

func (s *Server) fail(err error) {
	s.once.Do(func() {
		s.failure = err
		s.log.Error("fatal error; stopping the metadata server", "error", err)
		close(s.failed)
	})
}

// breakDown stops a running server that has failed. It sends nothing to the others any more, so
// that they elect another leader if it was the leader.
func (s *Server) breakDown(err error) {
	s.node.Transport.Shut()
	s.fail(err)
}

// Close stops the server. Every committed entry is durable.
func (s *Server) Close() error {
	s.closing.Do(func() { s.closed = s.shutDown() })
	return s.closed
}

func (s *Server) shutDown() error {
	s.flushEvents()
	s.handOver()
	s.stop()
	if s.grpc != nil {
		s.grpc.Stop()
	} else if s.listener != nil {
		_ = s.listener.Close()
	}
	<-s.stopped
	<-s.absent
	<-s.proving
	<-s.judged
	if s.metrics != nil {
		s.metrics.unregister(s.config.Registry)
	}
	done := make(chan error, 1)
	go func() { done <- s.closeParts() }()
	return awaitClose(done, s.failed)
}

// awaitClose returns the result of closing, or ErrSlow.
func awaitClose(done <-chan error, failed <-chan struct{}) error {
	for limit := time.After(syncTimeout); ; {
		select {
		case err := <-done:
			return err
		case <-failed:
			failed, limit = nil, time.After(closeTimeout)
		case <-limit:
			return ErrSlow
		}
	}
}

func (s *Server) closeParts() error {
	var errs []error
	if s.probe != nil {
		s.probe.Close()
	}
	if s.node != nil {
		errs = append(errs, s.node.Close())
	}
	if s.prover != nil {
		errs = append(errs, s.prover.Close())
	}
	if s.lock != nil {
		s.lock.Release()
	}
	select {
	case <-s.failed:
		errs = append(errs, s.failure)
	default:
	}
	return errors.Join(errs...)
}
