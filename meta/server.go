package meta

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"pstorage/internal/diskprobe"
	"pstorage/internal/lockfile"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/load"
	"pstorage/meta/raft/position"
	"pstorage/meta/rules"
	"pstorage/meta/services/backups"
	"pstorage/meta/services/ha"
	"pstorage/meta/services/targets"
	"pstorage/meta/snapshots/liveness"
	"pstorage/meta/trust/transport"
)

// Version is what a server tells others if its Config has none.
const Version = "0.1"

const (
	// closeTimeout is how long Close waits for Raft and the stores of a server that has failed.
	closeTimeout = 1500 * time.Millisecond
	// syncTimeout is how long it waits otherwise: a busy disk can take that long to sync.
	syncTimeout = 30 * time.Second
	// barrierTimeout is how long a new leader waits until its state machine has applied every
	// committed entry.
	barrierTimeout = time.Minute
	// beginRetry is the pause after a new leader has failed to begin.
	beginRetry = 100 * time.Millisecond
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
	probe    *diskprobe.Monitor // nil with a test's transport
	listener net.Listener
	grpc     *grpc.Server
	metrics  *metrics
	leader   atomic.Pointer[leading]
	asking   sync.WaitGroup // questions to Raft, which leaves some unanswered when it shuts down
	load     *load.Meter
	routes   *consensus.Routes
	key      *clusterKey
	calls    activeCalls

	networks        atomic.Pointer[networksKept]
	protection      *protection
	unauthenticated unauthenticated
	copies          copiedNodes
	refusals        transport.Refusals
	judged          chan struct{} // judge has ended

	began time.Time
	floor *consensus.VoteFloor
	seen  *position.Record // what this server has seen committed

	passwords passwords
	disk      atomic.Pointer[metapb.DiskSpace]                 // of the directory, as last measured
	link      atomic.Pointer[func(revoked func() bool) string] // makes a link to the web console; nil: there is none

	stop    context.CancelFunc
	absent  chan struct{} // presence has ended
	proving chan struct{} // closed when the member is proven (consensus.VoteFloor), or never will be
	stopped chan struct{} // follow has ended
	failed  chan struct{}
	failure error
	once    sync.Once
	closing sync.Once
	closed  error
}

// leading has what exists only while this server leads.
type leading struct {
	*leader.Leader
	members *membership
	targets *targets.Service
	ha      *ha.Service
	backups *backups.Service
	end     context.CancelFunc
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
		absent: make(chan struct{}), proving: make(chan struct{}), judged: make(chan struct{}), began: time.Now(), failed: make(chan struct{}), stop: func() {}}
	defer func() {
		if err != nil {
			close(s.stopped)
			close(s.absent)
			close(s.proving)
			close(s.judged)
			err = errors.Join(err, s.Close())
			s = nil
		}
	}()
	if s.identity, err = readIdentity(c.Dir); err != nil {
		return s, err
	}
	if s.lock, err = lockfile.Take(filepath.Join(c.Dir, lockFile)); err != nil {
		return s, err
	}
	if s.routes, err = consensus.LoadRoutes(c.Dir); err != nil {
		return s, err
	}
	if err := s.openSeen(); err != nil {
		return s, err
	}
	s.floor = consensus.NewVoteFloor(s.log, s.seen)
	s.key = loadKey(c.Dir, s.log)
	if s.protection, err = loadProtection(c.Dir, s.identity, s.key, s.log); err != nil {
		return s, err
	}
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
		s.receiveClaim(c.Encode())
	}
	go s.prove(follow)
	go s.follow(follow)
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
	s.asking.Wait()
	if s.probe != nil {
		s.probe.Close()
	}
	if s.node != nil {
		errs = append(errs, s.node.Close())
	}
	if s.seen != nil {
		errs = append(errs, s.seen.Close())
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

// follow begins and ends leadership as Raft reports it, until the server is closed.
func (s *Server) follow(ctx context.Context) {
	defer close(s.stopped)
	defer s.depose()
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.failed:
			return
		case leads := <-s.node.Raft.LeaderCh():
			s.depose()
			retry = nil
			if !leads {
				continue
			}
		case <-s.floor.Changed():
			if !s.mustStop() {
				continue
			}
		case <-retry:
		}
		retry = nil
		if s.node.Raft.State() == raft.Leader && s.floor.MayLead() != nil {
			continue // wait for the next change
		}
		if err := s.begin(ctx); err != nil {
			s.log.Warn("cannot assume leadership", "error", err)
			if s.node.Raft.State() == raft.Leader {
				retry = time.After(beginRetry)
			}
		}
	}
}

func (s *Server) depose() {
	if l := s.leader.Swap(nil); l != nil {
		l.end()
		l.Close()
		l.ha.Wait()
		s.log.Info("leadership lost")
	}
}

// mustStop ends the leadership of a server that misses entries which others have seen committed. It
// returns true if the server may lead now and has not begun to.
func (s *Server) mustStop() bool {
	if err := s.floor.MayLead(); err != nil {
		if s.Leading() {
			s.log.Error("leadership lost", "error", err)
		}
		s.depose()
		return false
	}
	return !s.Leading() && s.node.Raft.State() == raft.Leader
}

// begin waits until the state machine has applied every entry that earlier leaders committed,
// commits this server's record, and begins to lead.
func (s *Server) begin(ctx context.Context) error {
	number := s.node.Raft.CurrentTerm()
	t := &term{Server: s, Term: consensus.NewTerm(s.node, number, &s.asking), number: number}
	if err := s.node.Raft.Barrier(barrierTimeout).Error(); err != nil {
		return err
	}
	if err := t.View(t.clock.resume); err != nil {
		return err
	}
	if err := s.introduce(ctx, t); err != nil {
		return err
	}
	alive, end := context.WithCancel(ctx)
	t.members = newMembership(alive, t)
	t.members.certify() // a script may ask a new cluster for a token with its first request
	go t.members.run()
	l := leader.New(t, s.log)
	served := targets.New(l, s.log)
	l.Watch(served.Duplicates)
	l.Watch(t.members.duplicates)
	l.Watch(t.members.lagging)
	l.Watch(t.members.fullDisks)
	l.Watch(t.members.unequalReceivers)
	l.Watch(t.copies.conditions)
	l.Watch(t.members.authorityConditions)
	l.Watch(served.Failures)
	deciding := ha.New(l, served.Changed, s.log)
	l.Watch(deciding.Conditions)
	scheduled := backups.New(l)
	l.Watch(scheduled.Conditions)
	delivery := events.NewDelivery(l, s.config.Receivers)
	l.Watch(delivery.Conditions)
	go delivery.Run(alive)
	s.leader.Store(&leading{l, t.members, served, deciding, scheduled, end})
	l.Report(events.Event{Code: "leader-changed", Objects: []string{strconv.FormatUint(s.identity.Node, 10)},
		What: "{is|are} now the leader, at " + s.ClientAddr()})
	s.log.Info("leads", "term", t.number, "clients", s.ClientAddr())
	return nil
}

// handOver passes leadership to another server before this one stops, so that clients need not wait
// for an election.
func (s *Server) handOver() {
	if s.node == nil || s.node.Raft == nil || s.node.Raft.State() != raft.Leader || s.node.Voters() < 2 {
		return
	}
	select {
	case <-s.failed:
		return
	default:
	}
	if err := s.node.Raft.LeadershipTransfer().Error(); err != nil {
		s.log.Info("leadership transfer failed", "error", err)
	}
}

// introduce commits the cluster's name, once, and this server's client address if that has changed.
func (s *Server) introduce(ctx context.Context, t *term) error {
	var named, known, removed bool
	me := &fsmpb.SetMember{Id: string(s.node.ID), Address: s.config.Address, ClientAddress: s.ClientAddr(), Version: s.config.Version, Level: s.level()}
	err := t.View(func(v *fsm.View) error {
		_, id := v.Cluster()
		named = id != nil
		_, err := v.Member(s.identity.Node)
		removed = isRemoved(err)
		for _, m := range v.MetadataServers() {
			known = known || m.Id == me.Id && m.Address == me.Address && m.ClientAddress == me.ClientAddress && m.Version == me.Version && m.Level == me.Level
		}
		return nil
	})
	if err == nil && !named {
		i := s.identity
		_, err = t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: i.Cluster, ClusterId: i.ClusterID[:],
			PasswordSalt: i.PasswordSalt, PasswordHash: i.PasswordHash, PasswordRounds: i.PasswordRounds, Level: s.level()}}})
	}
	if err == nil && !known && !removed {
		_, err = t.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetMember{SetMember: me}})
	}
	if err == nil {
		err = t.introduceKey(ctx)
	}
	if err == nil {
		err = t.setNetworks(ctx)
	}
	return err
}
