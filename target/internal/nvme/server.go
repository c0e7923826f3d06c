package nvme

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/polling"
	"pstorage/internal/claim"
	"pstorage/meta/rules"
	"pstorage/target/internal/iometrics"
	"pstorage/target/internal/netio"
	"pstorage/target/internal/reservation"
	"pstorage/target/internal/san"
)

// Defaults of Config.
const (
	defaultConnections = 8192
	defaultLogins      = 1024 // after a failover, all hosts connect to all subsystems at once
	defaultDiscoveries = 1024
	defaultMemory      = 512 << 20
)

// Config of a Server.
type Config struct {
	Catalog block.Catalog
	// Targets describes the subsystems. Their LUNs have IDs and sizes, and their portals have
	// ports.
	Targets san.Targets
	// Cluster returns the ID of the cluster; nil: it is zero.
	Cluster func(context.Context) (uuid.UUID, error)
	// Watch is called when the sessions of a subsystem have changed. It must neither block nor call
	// the server.
	Watch        func(name string)
	Reservations reservation.Store     // nil: they are lost with the server
	Claims       claim.Store           // nil: likewise
	Logger       *slog.Logger          // nil: nothing is logged
	Registry     prometheus.Registerer // nil: nothing is measured

	// Connections limits the queues of all controllers. Logins limits those that are still
	// connecting, apart from granted ones. Discoveries limits those of discovery controllers.
	Connections, Logins, Discoveries int
	// Memory limits the buffers that the queues have beyond their own share.
	Memory int64
	// WaitForSpace makes hosts retry their writes while the cluster is full (space.go).
	WaitForSpace bool

	LeftOut rules.Set // set by tests
}

// Server serves subsystems on any number of portals. It implements registry.Server.
type Server struct {
	cfg      Config
	log      *slog.Logger
	metrics  metrics
	acceptor netio.Acceptor
	claims   claim.Tracker
	guard    reservation.Guard
	memory   atomic.Int64    // what is left of Config.Memory
	ctx      context.Context // ends with Shutdown
	cancel   context.CancelFunc

	updating sync.Mutex

	mu         sync.Mutex
	subsystems map[string]*subsystem // that have controllers
	units      map[unitKey]*unit
	grants     grants
	change     chan struct{} // closed by changed
}

type metrics struct {
	controllers                      prometheus.Gauge
	refused, loginFailures, commands prometheus.Counter
	volumes                          *iometrics.Volumes
}

func newMetrics(r prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "pstorage_nvme_" + name, Help: help})
	}
	m := metrics{
		controllers:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "pstorage_nvme_controllers", Help: "Number of controllers of connected hosts."}),
		refused:       counter("connections_refused_total", "Connections refused because of the connection limit."),
		loginFailures: counter("login_failures_total", "Connect commands and authentications that failed."),
		commands:      counter("commands_total", "NVMe commands completed."),
		volumes:       iometrics.New("nvme", "NVMe", "success"),
	}
	if r != nil {
		r.MustRegister(m.controllers, m.refused, m.loginFailures, m.commands, m.volumes)
	}
	return m
}

// New returns a server, which serves nothing until Serve is called.
func New(cfg Config) *Server {
	cfg.Reservations = cmp.Or[reservation.Store](cfg.Reservations, &reservation.Memory{})
	s := &Server{cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("protocol", "nvme"), metrics: newMetrics(cfg.Registry),
		subsystems: map[string]*subsystem{}, units: map[unitKey]*unit{}, change: make(chan struct{})}
	s.acceptor = netio.Acceptor{Connections: cmp.Or(cfg.Connections, defaultConnections), Logins: cmp.Or(cfg.Logins, defaultLogins),
		Anonymous: cmp.Or(cfg.Discoveries, defaultDiscoveries), Handle: s.serveQueue, Refused: s.metrics.refused.Inc, Log: s.log}
	s.grants = grants{spare: s.acceptor.Connections / 2, shortfalls: map[route]int{}}
	s.claims.Store = cmp.Or[claim.Store](cfg.Claims, &claim.Memory{})
	s.memory.Store(cmp.Or(cfg.Memory, defaultMemory))
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Serve accepts connections until Shutdown, and then returns netio.ErrClosed. It closes the
// listener.
func (s *Server) Serve(l net.Listener) error { return s.acceptor.Serve(l) }

// Shutdown stops accepting connections, answers the commands that have begun, and ends all
// controllers. If ctx ends first, it closes the remaining connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.acceptor.Stop()
	return s.acceptor.Wait(ctx, s.cancel)
}

func (s *Server) whenClosed(f func()) (stop func() bool) { return context.AfterFunc(s.ctx, f) }

// changed reports that the controllers or paths of a subsystem have changed. s.mu is held.
func (s *Server) changed(sub *subsystem) {
	close(s.change)
	if s.change = make(chan struct{}); sub != nil {
		s.cfg.Watch(sub.name)
	}
}

// with calls f under s.mu, unless the subsystem has no controllers.
func (s *Server) with(name string, f func(*subsystem)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub := s.subsystems[name]; sub != nil {
		f(sub)
	}
}

// awaitUnused waits until no namespace of a subsystem has a volume open.
func (s *Server) awaitUnused(ctx context.Context, name string) error {
	for {
		var change chan struct{}
		s.with(name, func(sub *subsystem) {
			if sub.uses(func(*namespace) bool { return true }) {
				change = s.change
			}
		})
		if change == nil {
			return nil
		}
		select {
		case <-change:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Changed applies the present description of a subsystem, and notifies its hosts. The controllers
// of hosts that are no longer allowed end at once.
func (s *Server) Changed(ctx context.Context, name string) error {
	s.updating.Lock()
	defer s.updating.Unlock()
	switch info, err := s.cfg.Targets.Lookup(ctx, name); {
	case errors.Is(err, block.ErrNotFound):
		s.with(name, (*subsystem).stop)
	case err != nil:
		return err
	default:
		s.with(name, func(sub *subsystem) { sub.apply(&info) })
	}
	return nil
}

// Enforced reports whether nothing that a description leaves out can write any more. Call it after
// Changed.
func (s *Server) Enforced(info *san.Target) (enforced bool) {
	enforced = true
	s.with(info.Name, func(sub *subsystem) {
		enforced = !sub.uses(func(n *namespace) bool {
			l, sees := info.LUNFor(n.controller.who, n.lun.Number)
			l.Standby = false
			return !sees || l != n.lun || !n.controller.mayStay(info)
		})
	})
	return enforced
}

// Drain ends the controllers of a subsystem that Targets no longer has, once their commands are
// answered. It returns nil when their volumes are closed. If ctx ends first, it ends them at once.
func (s *Server) Drain(ctx context.Context, info *san.Target) error {
	s.updating.Lock() // a Connect that has found the subsystem has joined it afterwards
	s.with(info.Name, (*subsystem).stop)
	s.updating.Unlock()
	err := s.awaitUnused(ctx, info.Name)
	if err != nil {
		s.with(info.Name, (*subsystem).kill)
	}
	return err
}

// Leave closes the volumes of a subsystem that continues on another server. If it spans hosts, its
// controllers stay and become inaccessible. Otherwise they end without their hosts noticing: the
// connections are returned, to be closed once the subsystem's address is gone.
func (s *Server) Leave(ctx context.Context, info *san.Target) (open []*os.File, err error) {
	if !info.Spanning {
		s.updating.Lock()
		s.with(info.Name, func(sub *subsystem) {
			open = sub.duplicateConnections()
			sub.stop()
		})
		s.updating.Unlock()
	} else if s.Changed(ctx, info.Name) != nil {
		s.Cut(info.Name)
	}
	return open, s.awaitUnused(ctx, info.Name)
}

// Cut is Leave without waiting for commands. The idle controllers of a spanning subsystem stay,
// because a host would reconnect only after a delay. They are inaccessible until the next Changed.
func (s *Server) Cut(name string) (open []*os.File) {
	s.updating.Lock()
	defer s.updating.Unlock()
	s.with(name, func(sub *subsystem) {
		if !sub.info.Spanning {
			open = sub.duplicateConnections()
			sub.kill()
			return
		}
		sub.setRole(false)
		for _, c := range sub.controllers {
			if c.follow(); c.isBusy() {
				c.kill()
			}
		}
	})
	return open
}

func (sub *subsystem) duplicateConnections() (open []*os.File) {
	for _, c := range sub.controllers {
		conns := []net.Conn{c.adminQueue.conn}
		for _, q := range c.queues {
			conns = append(conns, q.conn)
		}
		for _, conn := range conns {
			if file := polling.Duplicate(conn); file != nil {
				open = append(open, file)
			}
		}
	}
	return open
}

// Sessions describes the controllers of a subsystem, the oldest first.
func (s *Server) Sessions(name string) (list []san.Session) {
	s.with(name, func(sub *subsystem) {
		for _, c := range sub.controllers {
			if c.admitted && c.ctx.Err() == nil {
				list = append(list, c.describe())
			}
		}
	})
	slices.SortFunc(list, func(a, b san.Session) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Address, b.Address)) })
	return list
}

func (c *controller) describe() san.Session {
	x := san.Session{Initiator: c.who.Name, ISID: [6]byte{4: byte(c.id >> 8), 5: byte(c.id)}, Address: c.adminQueue.conn.RemoteAddr().String(),
		Portal: c.portal.String(), Account: c.who.User, Since: c.since}
	active := c.activeIDs()
	if hidden := len(*c.namespaces.Load()) - len(active); hidden > 0 {
		x.Problem = fmt.Sprintf(`%d of its namespaces have other data now, and are hidden until it rescans ("nvme ns-rescan")`, hidden)
	} else if g := c.subsystem.info.Unauthenticated(c.who); g != nil {
		x.Problem = "the controller lacks the rights of host group " + g.Name + " because it has not authenticated with that group's account"
	}
	for _, id := range active {
		x.Failure = cmp.Or(x.Failure, c.namespace(id).problem())
	}
	return x
}
