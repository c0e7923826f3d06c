package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"pstorage/meta/fsm"
	"pstorage/meta/raft/raftstore"
	"pstorage/meta/trust/streamlayer"
	"pstorage/meta/trust/transport"
)

// Files in a metadata server's directory; part of the format.
const (
	LogFile     = "raft.db"
	MachineFile = "fsm.db"
	SnapshotDir = "snapshots"
	RoutesFile  = "addresses.json"
	// SeenFile has what the server has seen committed (package position).
	SeenFile = "seen"
	// VerifyingFile exists from a recovery until chunk servers have reported what the metadata
	// lacks.
	VerifyingFile = "doubt"
	// ChunkServersFile names the chunk servers that report what they have seen committed, as a JSON
	// list of strings.
	ChunkServersFile = "chunkservers.json"
)

// Times and sizes for Raft.
const (
	// If a leader is killed, another one replaces it soon after heartbeatTimeout (watchLeader). A
	// leader that cannot reach a majority for leaderLease steps down.
	heartbeatTimeout = time.Second
	ElectionTimeout  = time.Second
	leaderLease      = 500 * time.Millisecond
	// hangLimit is how long an operation on the log may take before the server fails.
	hangLimit = 4 * time.Second

	snapshotInterval  = 2 * time.Minute
	snapshotThreshold = 8192 // entries; a restart applies at most so many again
	trailingLogs      = 2048
	SnapshotsKept     = 2
	maxAppend         = 256       // entries in one request
	maxAppendBytes    = 512 << 10 // of their data, unless the first is larger
	logCache          = 256

	raftConnections = 3
	raftTimeout     = 5 * time.Second
)

// Node is a Raft server with its stores.
type Node struct {
	ID      raft.ServerID
	raft    *raft.Raft
	Machine *fsm.Machine
	Store   *raftstore.Store
	Watched *raftstore.Watched
	started atomic.Bool         // raft is set
	asking  sync.WaitGroup      // questions to Raft, which leaves some unanswered when it shuts down
	appends *semaphore.Weighted // entries being committed (allAppends)
	History *History
	// Transport is closed with the node.
	Transport *Transport
}

// RaftConfig returns Raft's configuration.
func RaftConfig(id raft.ServerID, log hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = id, log
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = heartbeatTimeout, ElectionTimeout, leaderLease
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = snapshotInterval, snapshotThreshold, trailingLogs
	c.MaxAppendEntries = maxAppend
	c.ShutdownOnRemove = false // a removed server is notified, and stops with that reason
	c.NoLegacyTelemetry = true
	return c
}

// Bootstrap writes the first entry of a cluster's log, by which this server is its only one.
func Bootstrap(dir string, id raft.ServerID, at string) (err error) {
	store, err := raftstore.Open(filepath.Join(dir, LogFile))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snapshots, err := OpenSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	address, transport := raft.NewInmemTransport(raft.ServerAddress(at))
	first := raft.Configuration{Servers: []raft.Server{{ID: id, Address: address}}}
	return raft.BootstrapCluster(RaftConfig(id, hclog.NewNullLogger()), store, store, snapshots, transport, first)
}

// Disk has settings for the disk of the log that tests change.
type Disk struct {
	Wrap func(raftstore.Backend) raftstore.Backend // wraps the log's store, to make it fail or hang; nil: it is used as it is
	Hang time.Duration                             // 0: hangLimit
}

// Config configures a Node.
type Config struct {
	Dir       string
	ID        raft.ServerID
	Transport raft.Transport
	Log       hclog.Logger
	Disk      Disk
	Prover    *Prover            // nil: the node may always vote and lead
	Prepare   func(*fsm.Machine) // configures the state machine before Raft starts
	Failed    func(*Node, error) // called when the disk of the log fails or hangs
}

// Start opens the stores in c.Dir and starts Raft.
func Start(c Config) (n *Node, err error) {
	n = &Node{ID: c.ID, appends: semaphore.NewWeighted(allAppends)}
	var floor *VoteFloor
	if c.Prover != nil {
		floor, c.Prover.node = c.Prover.floor, n
	}
	n.Transport = newRaftTransport(c.Transport, floor)
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
			n = nil
		}
	}()
	if n.Store, err = raftstore.Open(filepath.Join(c.Dir, LogFile)); err != nil {
		return n, err
	}
	n.Watched = c.Disk.watch(n, c.Failed)
	if floor != nil {
		n.Watched.Keep(floor.committed)
	}
	snapshots, err := OpenSnapshots(c.Dir, c.Log)
	if err != nil {
		return n, fmt.Errorf("snapshots: %w", err)
	}
	if err := snapshots.checkComplete(n.Store); err != nil {
		return n, err
	}
	if n.Machine, err = fsm.New(filepath.Join(c.Dir, MachineFile)); err != nil {
		return n, err
	}
	c.Prepare(n.Machine)
	servers, err := ConfigurationIn(n.Store, snapshots)
	if err != nil {
		return n, err
	}
	return n, n.start(servers, snapshots, c.Log)
}

func (d Disk) watch(n *Node, failed func(*Node, error)) *raftstore.Watched {
	var backend raftstore.Backend = n.Store
	if d.Wrap != nil {
		backend = d.Wrap(backend)
	}
	d.Hang = cmp.Or(d.Hang, hangLimit)
	return raftstore.Watch(backend, d.Hang, func(err error) { failed(n, err) })
}

// never is longer than any wait of a server.
const never = 1000 * time.Hour

// start starts Raft on open stores. The only server of a cluster would elect itself as soon as Raft
// misses a leader. It must not do so until it is known to have every committed entry, so its
// timeouts are set to never until then (Elect).
func (n *Node) start(servers []raft.Server, snapshots *Snapshots, log hclog.Logger) error {
	cache, err := raft.NewLogCache(logCache, retainedLog{n.Watched, &n.Transport.retention})
	if err != nil {
		return err
	}
	snapshots.stored = func(last Mark) error { return n.supersede(cache, last) }
	config := RaftConfig(n.ID, log)
	voting := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	alone := len(voting) == 1 && voting[0].ID == n.ID
	if alone {
		config.HeartbeatTimeout, config.ElectionTimeout = never, never
	}
	if n.raft, err = raft.NewRaft(config, n.Machine, cache, n.Watched, snapshots, n.Transport); err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), n.Machine.Broken())
	}
	n.Transport.raft.Store(n.raft)
	n.History = &History{store: n.Store, machine: n.Machine, raft: n.raft}
	n.Transport.floor.begin(n.History)
	n.started.Store(true)
	go n.watchLeader()
	if n.Transport.floor != nil {
		return nil
	}
	return n.Elect()
}

// Elect makes the only server of a cluster stand for election at once: Raft checks a shorter
// timeout immediately.
func (n *Node) Elect() error {
	now := n.raft.ReloadableConfig()
	if now.HeartbeatTimeout != never {
		return nil
	}
	now.HeartbeatTimeout, now.ElectionTimeout = heartbeatTimeout, ElectionTimeout
	return n.raft.ReloadConfig(now)
}

// ConfigurationIn returns the servers of the newest configuration in the log, or else in the newest
// snapshot. If the server has once caught up from a snapshot, its log may have a hole below that.
func ConfigurationIn(store *raftstore.Store, snapshots raft.SnapshotStore) (servers []raft.Server, err error) {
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

// Close stops Raft and closes the stores.
func (n *Node) Close() error {
	var errs []error
	n.asking.Wait()
	n.Transport.Shut()
	if n.raft != nil {
		errs = append(errs, n.raft.Shutdown().Error())
	}
	errs = append(errs, n.Transport.Close())
	if n.Machine != nil {
		errs = append(errs, n.Machine.Close())
	}
	if n.Store != nil {
		errs = append(errs, n.Store.Close())
	}
	return errors.Join(errs...)
}

// TCPTransport opens the port for other metadata servers.
func TCPTransport(address string, e *transport.Endpoint, log hclog.Logger) (*raft.NetworkTransport, error) {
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
	return newNetworkTransport(streamlayer.New(e, inner, advertise), log), nil
}
