package meta

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/meta/fsm"
	"pstorage/meta/raft/raftstore"
	"pstorage/meta/trust/streamlayer"
	"pstorage/meta/trust/transport"
)

// Times and sizes for Raft.
const (
	// If a leader is killed, another one replaces it soon after heartbeatTimeout (watchLeader). A
	// leader that cannot reach a majority for leaderLease steps down.
	heartbeatTimeout = time.Second
	electionTimeout  = time.Second
	leaderLease      = 500 * time.Millisecond
	// hangLimit is how long an operation on the log may take before the server fails.
	hangLimit = 4 * time.Second

	snapshotInterval  = 2 * time.Minute
	snapshotThreshold = 8192 // entries; a restart applies at most so many again
	trailingLogs      = 2048
	snapshotsKept     = 2
	maxAppend         = 256
	logCache          = 256

	raftConnections = 3
	raftTimeout     = 5 * time.Second
)

// node is a Raft server with its stores.
type node struct {
	id      raft.ServerID
	raft    *raft.Raft
	machine *fsm.Machine
	store   *raftstore.Store
	watched *raftstore.Watched
	started atomic.Bool // raft is set
	history *history
	// transport is closed with the node.
	transport *raftTransport
}

func serverID(n uint64) raft.ServerID { return raft.ServerID(strconv.FormatUint(n, 10)) }

// raftConfig returns Raft's configuration.
func raftConfig(id raft.ServerID, log hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = id, log
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = heartbeatTimeout, electionTimeout, leaderLease
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = snapshotInterval, snapshotThreshold, trailingLogs
	c.MaxAppendEntries = maxAppend
	c.ShutdownOnRemove = false // a removed server is told so, and stops with that reason
	c.NoLegacyTelemetry = true
	return c
}

// bootstrap writes the first entry of a cluster's log, by which this server is its only one.
func bootstrap(dir string, id *identity) (err error) {
	store, err := raftstore.Open(filepath.Join(dir, raftFile))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(filepath.Join(dir, snapshotDir), snapshotsKept, hclog.NewNullLogger())
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	address, transport := raft.NewInmemTransport(raft.ServerAddress(id.Address))
	first := raft.Configuration{Servers: []raft.Server{{ID: serverID(id.Node), Address: address}}}
	return raft.BootstrapCluster(raftConfig(serverID(id.Node), hclog.NewNullLogger()), store, store, snapshots, transport, first)
}

// disk has settings for the disk of the log that tests change.
type disk struct {
	wrap func(raftstore.Backend) raftstore.Backend // wraps the log's store, to make it fail or hang; nil: it is used as it is
	hang time.Duration                             // 0: hangLimit
}

// startNode starts Raft on a folder, with a state machine that prepare has configured. floor may be
// nil. It calls failed when the disk of the log fails or hangs.
func startNode(dir string, id *identity, transport raft.Transport, log hclog.Logger, d disk, floor *voteFloor, prepare func(*fsm.Machine),
	failed func(*node, error)) (n *node, err error) {
	n = &node{id: serverID(id.Node), transport: newRaftTransport(transport, floor)}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
			n = nil
		}
	}()
	if n.store, err = raftstore.Open(filepath.Join(dir, raftFile)); err != nil {
		return n, err
	}
	n.watched = d.watch(n, failed)
	if floor != nil {
		n.watched.Keep(floor.committed)
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(filepath.Join(dir, snapshotDir), snapshotsKept, log)
	if err != nil {
		return n, fmt.Errorf("snapshots: %w", err)
	}
	if n.machine, err = fsm.New(filepath.Join(dir, machineFile)); err != nil {
		return n, err
	}
	prepare(n.machine)
	servers, err := configurationIn(n.store, snapshots)
	if err != nil {
		return n, err
	}
	return n, n.start(servers, snapshots, log)
}

func (d disk) watch(n *node, failed func(*node, error)) *raftstore.Watched {
	var backend raftstore.Backend = n.store
	if d.wrap != nil {
		backend = d.wrap(backend)
	}
	d.hang = cmp.Or(d.hang, hangLimit)
	return raftstore.Watch(backend, d.hang, func(err error) { failed(n, err) })
}

// never is longer than any wait of a server.
const never = 1000 * time.Hour

// start starts Raft on open stores. The only server of a cluster would elect itself as soon as Raft
// misses a leader. It must not do so until it is known to have every committed entry, so its
// timeouts are set to never until then (elect).
func (n *node) start(servers []raft.Server, snapshots raft.SnapshotStore, log hclog.Logger) error {
	cache, err := raft.NewLogCache(logCache, n.watched)
	if err != nil {
		return err
	}
	config := raftConfig(n.id, log)
	voting := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	alone := len(voting) == 1 && voting[0].ID == n.id
	if alone {
		config.HeartbeatTimeout, config.ElectionTimeout = never, never
	}
	if n.raft, err = raft.NewRaft(config, n.machine, cache, n.watched, snapshots, n.transport); err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), n.machine.Broken())
	}
	n.history = &history{store: n.store, machine: n.machine, raft: n.raft}
	n.transport.floor.begin(n.history)
	n.started.Store(true)
	go n.watchLeader()
	if n.transport.floor != nil {
		return nil
	}
	return n.elect()
}

// elect makes the only server of a cluster stand for election at once: Raft checks a shorter
// timeout immediately.
func (n *node) elect() error {
	now := n.raft.ReloadableConfig()
	if now.HeartbeatTimeout != never {
		return nil
	}
	now.HeartbeatTimeout, now.ElectionTimeout = heartbeatTimeout, electionTimeout
	return n.raft.ReloadConfig(now)
}

// configurationIn returns the servers of the newest configuration in the log, or else in the newest
// snapshot. If the server has once caught up from a snapshot, its log has a hole below that.
func configurationIn(store *raftstore.Store, snapshots raft.SnapshotStore) (servers []raft.Server, err error) {
	list, err := snapshots.List()
	if err != nil {
		return nil, err
	}
	covered := uint64(0) // by the snapshot
	if len(list) > 0 {
		servers, covered = list[0].Configuration.Servers, list[0].Index
	}
	first, err := store.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := store.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := last; i >= max(first, covered+1); i-- {
		var l raft.Log
		if err := store.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("raft entry %d: %w", i, err)
		}
		if l.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(l.Data).Servers, nil
		}
	}
	return servers, nil
}

// voters counts the servers with a vote.
func (n *node) voters() (count int) {
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// votes tells whether this server has a vote.
func (n *node) votes() bool {
	return slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == n.id && s.Suffrage == raft.Voter })
}

// alone tells whether no other server could take over. It may be called at any time.
func (n *node) alone() bool { return !n.started.Load() || n.voters() < 2 }

// servers returns the servers of Raft's newest configuration.
func (n *node) servers() []raft.Server {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// close stops Raft and closes the stores.
func (n *node) close() error {
	var errs []error
	n.transport.shut()
	if n.raft != nil {
		errs = append(errs, n.raft.Shutdown().Error())
	}
	errs = append(errs, n.transport.Close())
	if n.machine != nil {
		errs = append(errs, n.machine.Close())
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	return errors.Join(errs...)
}

// tcpTransport opens the port for other metadata servers.
func tcpTransport(address string, e *transport.Endpoint, log hclog.Logger) (*raft.NetworkTransport, error) {
	resolved, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("address %q: %w", address, err)
	}
	var advertise net.Addr
	if resolved.Port != 0 {
		advertise = resolved
	}
	inner, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s for metadata servers: %w", address, err)
	}
	if at, ok := cmp.Or(advertise, inner.Addr()).(*net.TCPAddr); !ok || at.IP == nil || at.IP.IsUnspecified() {
		return nil, errors.Join(fmt.Errorf("listen on %s for metadata servers: the address cannot be advertised to peers", address), inner.Close())
	}
	return raft.NewNetworkTransportWithLogger(streamlayer.New(e, inner, advertise), raftConnections, raftTimeout, log), nil
}
