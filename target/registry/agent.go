package registry

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/targetpb"
	"pstorage/target/internal/san"
)

// Server serves the targets of one protocol. It gets them from the Agent, and calls its Watch.
type Server interface {
	Serve(net.Listener) error
	Changed(ctx context.Context, target string) error
	Enforced(target *san.Target) bool
	Drain(ctx context.Context, target *san.Target) error
	Leave(ctx context.Context, target *san.Target) (open []*os.File, err error)
	Cut(target string) (open []*os.File)
	Sessions(target string) []san.Session
}

// Config of an Agent.
type Config struct {
	Registry targetpb.TargetsClient
	// Host is the name under which the node's targets are registered if the cluster knows no
	// identities. HostName is its name for people.
	Host, HostName string
	// HostID is the node's identity. A copy of the machine has the same one, so Place tells the two
	// apart: it is different for each boot and each copy.
	HostID, Place string
	// Client is the client whose leases the node's volumes are used under. Incarnation rises with
	// every start of the node's daemon.
	Client      [16]byte
	Incarnation uint64
	// Listen opens a listener at IP:PORT.
	Listen func(ctx context.Context, address string) (net.Listener, error)
	// Present reports whether the host still has the address of IP:PORT; nil: always.
	Present func(address string) bool
	// Configured is Present for a fixed address, which high availability does not add; nil: always.
	Configured func(address string) bool
	// Leased reports whether the node has its lease of high availability; nil: always.
	Leased func() bool
	// Relay is required for targets that span hosts.
	Relay Relay
	// Open opens a volume until shortly after ctx ends, so that it can be used without waiting; nil:
	// volumes are opened when they are used first.
	Open func(ctx context.Context, volume string) error
	// Release closes a volume that is not in use any more. With force it also closes one that is in
	// use, and requests that wait there fail.
	Release func(ctx context.Context, volume string, force bool) error
	Logger  *slog.Logger // nil: nothing is logged
}

// Agent serves the registered targets of one node. It implements san.Targets.
type Agent struct {
	cfg    Config
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	wake   chan struct{} // holds one: there is something to report, or to do
	urgent chan struct{} // holds one: there is something to do at once

	serving     chan struct{} // see Serving
	markServing func()

	server, subsystems Server // for iSCSI and for NVMe

	// used by the goroutine that follows the registry
	revision  uint64
	began     time.Time // when the last call began
	silent    bool      // the metadata servers do not answer
	beside    string    // place of the live node that has this one's identity or name; empty: none
	listeners map[endpoint]*listener

	mu     sync.Mutex
	want   map[string]*description  // targets that should run, by name
	served map[string]*servedTarget // by name
	moving moving

	spanning spanning

	registered map[string]uint64 // revisions of all targets of this node, running or not
}

// New returns an agent that does nothing before Start.
func New(cfg Config) *Agent {
	a := &Agent{cfg: cfg, log: cfg.Logger, wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1),
		listeners: map[endpoint]*listener{}, want: map[string]*description{}, served: map[string]*servedTarget{},
		moving: moving{admitted: map[string]bool{}, paused: map[string]bool{}, open: map[string][]*os.File{}, changed: make(chan struct{})}}
	if a.log == nil {
		a.log = slog.New(slog.DiscardHandler)
	}
	if a.cfg.Present == nil {
		a.cfg.Present = func(string) bool { return true }
	}
	if a.cfg.Configured == nil {
		a.cfg.Configured = func(string) bool { return true }
	}
	if a.cfg.Leased == nil {
		a.cfg.Leased = func() bool { return true }
	}
	a.spanning.agent = a
	a.serving = make(chan struct{})
	a.markServing = sync.OnceFunc(func() { close(a.serving) })
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// Start begins to follow the registry.
func (a *Agent) Start(server Server) {
	a.server = server
	a.wg.Go(func() {
		a.follow()
		for _, l := range a.listeners {
			l.close()
		}
	})
}

// Serving is closed once the node has learned its targets, and accepts logins to all of them on the
// portals that work.
func (a *Agent) Serving() <-chan struct{} { return a.serving }

// Watch is called when a target's sessions have changed (iscsi.Config.Watch).
func (a *Agent) Watch(string) { a.wakeUp() }

// wakeUp makes the goroutine that follows the registry look again.
func (a *Agent) wakeUp() {
	retry.Wake(a.wake)
}

// Stop stops following the registry and closes the listeners. Next, the caller shuts the server
// down, which ends the sessions, and then calls ReportStopped.
func (a *Agent) Stop() {
	a.cancel()
	a.wg.Wait()
	a.hangUpAll()
}

// reportStoppedTimeout limits the last call, as ending the daemon waits for it.
const reportStoppedTimeout = 500 * time.Millisecond

// ReportStopped tells the metadata servers that this node serves no target any more. If the call
// fails, they notice it by themselves later.
func (a *Agent) ReportStopped() {
	ctx, cancel := context.WithTimeout(context.Background(), reportStoppedTimeout)
	defer cancel()
	request := a.request()
	request.Served, request.Enforced, request.WaitMs, request.Leaving = nil, nil, 0, true
	if _, err := a.cfg.Registry.Sync(ctx, request); err != nil {
		a.log.Info("cannot report the shutdown to the target registry", "error", err)
	}
}
