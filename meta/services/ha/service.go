// Package ha has the leading metadata server decide which node serves what, so that users do not
// notice when a node dies.
//
// # DESIGN
//
// The log has the nodes that take part, the resources, and the node of each (fsm/ha_nodes.go,
// fsm/ha_resources.go). Package decide says what should change. This package carries it out, step
// by step. Rules R16 and R17 (docs/internals/rules.md) are kept so:
//
//   - A node has a lease. This leader confirms a message that prolongs it only after a proof that
//     it still leads, and together with the orders that hold by then.
//   - A resource goes to another node only when the lease of its node is over, or the node has
//     reported that nothing of the resource is left there. Such a report counts only if the node
//     had the order to stop by then.
//   - From the moment when such an entry is proposed until its outcome is known, the node is not
//     ordered to serve the resource. If the outcome is in doubt, that lasts until everything that
//     was proposed before is applied.
//
// What is only in memory begins again with each leader: nodes attend it within a second, and
// planned moves that were under way are forgotten, so that the resources stay where they were.
//
// # Where to look
//
//	heartbeat.go the streams of nodes
//	orders.go    what each node is to do
//	clients.go   who is connected to resources, and is reset after a move
//	networks.go  the networks of nodes, and whom each asks there
//	addresses.go which addresses are probed before they are used
//	targets.go   what the iSCSI targets of a resource need from its node
//	storage.go   nodes that are cut off from the chunk servers
//	initiators.go which hosts the initiators of targets reach
//	failures.go  resources that fail, and their retries
//	restarts.go  daemons that keep dying
//	engine.go    the loop that decides
//	moves.go     moves from nodes that are alive, which have to stop first
//	events.go    what the log of events says of decisions
//	admin.go, status.go
//	             requests of administrators
//
// # Goroutines and locks
//
// One goroutine runs the engine. Each stream has two: one receives, one sends.
//
// Service.mu guards everything in memory. The leader's leases are looked at under it. The state
// machine is not read, and nothing proposed under it: it is taken while the state machine is read
// (Conditions). Service.reading is held by whoever reads the state machine here, and comes before
// Service.mu.
package ha

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/internal/status"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/services/ha/decide"
)

// Leader is what the service uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	Verify(ctx context.Context) error
	Barrier(ctx context.Context) error
	HearNode(node string)
	NodeLeft(node string) time.Duration
	BindClients()
	MachineSilent(name string)
	Stalls() map[uint64]status.Stall
	ServersUp() map[uint32]string
	Evict(resources map[string][]string)
	KeepReplicas(resources []string)
	Report(events.Event)
	Done() <-chan struct{}
}

// Service decides for one leader.
type Service struct {
	hapb.UnimplementedHAServer
	leader Leader
	log    *slog.Logger
	moved  func() // tells the registry of targets that some are on other nodes
	wake   chan struct{}
	done   chan struct{} // closed when the engine has ended
	tally  tally

	reading    sync.Mutex // held by who reads the log's state
	initiators Initiators // guarded by reading; may be nil

	mu        sync.Mutex
	settings  config.Settings
	shutDown  bool                          // the cluster is stopping or booting, so nothing fails over
	nodes     map[string]*fsmpb.ServingNode // as in the log when it was last read
	resources map[string]*fsmpb.Resource
	targets   map[string]targetSet        // by resource
	sessions  map[string]*session         // the newest of each node, joined or not
	moves     map[string]*move            // under way, by resource
	proposed  map[string]bool             // resources that an entry is about whose outcome is not known; true: it takes them to another node
	failing   map[string]time.Time        // since when resources do not work where they are
	clients   map[string]*clients         // of resources, as their nodes have last reported them
	waiting   map[string]string           // why resources do not get a node
	peers     map[string][]string         // by node: addresses of others, by which it checks its links
	addresses map[netip.Addr]addressState // of resources that are to run; nil: the log has not been read
	restarts  map[string][]time.Time      // of the daemons of nodes
	began     time.Time
	waits     string // why nothing is taken from silent nodes
	last      string // the node that was taken last

	storage      storage
	stranded     map[string]stranded            // by resource
	missingPaths map[string]map[string][]string // as Initiators.MissingPaths
}

// New returns the service of a leader, and starts it. moved is called when targets have gone to
// other nodes.
func New(l Leader, moved func(), log *slog.Logger) *Service {
	s := &Service{leader: l, log: log, moved: moved, wake: make(chan struct{}, 1), done: make(chan struct{}), tally: newTally(),
		sessions: map[string]*session{}, moves: map[string]*move{}, began: time.Now(), proposed: map[string]bool{},
		failing: map[string]time.Time{}, clients: map[string]*clients{},
		restarts: map[string][]time.Time{}}
	go s.run()
	return s
}

// Wait waits until the engine has ended, which it does with the leader.
func (s *Service) Wait() { <-s.done }

// read reads the log's state. One call comes after the other, so that nobody brings back an older
// state.
func (s *Service) read() error {
	s.reading.Lock()
	defer s.reading.Unlock()
	nodes, resources := map[string]*fsmpb.ServingNode{}, map[string]*fsmpb.Resource{}
	var targets map[string]targetSet
	var settings config.Settings
	var shutDown bool
	var stalls map[string]stall
	var better map[string][]string
	var missingPaths map[string]map[string][]string
	stalledFiles, up := s.leader.Stalls(), s.leader.ServersUp()
	err := s.leader.View(func(v *fsm.View) error {
		settings, shutDown = config.Parse(v.Config()), fsm.Shutdown(v) != nil
		for _, n := range v.ServingNodes() {
			n.Drained = n.Drained || isAbsent(v, n.Id)
			nodes[n.Id] = n
		}
		if len(nodes) == 0 {
			return nil
		}
		for _, r := range v.Resources() {
			resources[r.Name] = r
		}
		all := v.Targets()
		targets = targetSets(all, resources)
		stalls = resourceStalls(v, stalledFiles, up, nodes, resources)
		if s.initiators != nil {
			better, missingPaths = s.initiators.BetterOwners(all), s.initiators.MissingPaths(all)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes, s.resources, s.targets, s.settings = nodes, resources, targets, settings
	s.shutDown, s.storage.up, s.missingPaths = shutDown, up, missingPaths
	s.storage.noteStalls(stalls)
	s.noteStranded(better)
	maps.DeleteFunc(s.clients, func(name string, _ *clients) bool { return resources[name] == nil })
	s.noteAddresses()
	return nil
}

// isProposed tells whether the outcome of an entry about a resource is not known. s.mu is held.
func (s *Service) isProposed(name string) bool {
	_, is := s.proposed[name]
	return is
}

// life tells whether a node is alive. s.mu is held.
func (s *Service) life(node string) decide.Life {
	switch x := s.sessions[node]; {
	case s.leader.NodeLeft(node) == 0:
		return decide.Dead
	case x != nil && !x.ended:
		return decide.Alive
	}
	return decide.Perhaps
}
