// Package sim runs the whole system in one process under virtual time: three metadata servers with
// real Raft, chunk servers with real stores, and clients. The network and the disks are simulated,
// and fail as the seed says.
//
// # DESIGN
//
// Everything runs in one bubble of testing/synctest. The seed decides the workload and the faults.
// The Go runtime adds randomness of its own, so two runs of a seed differ unless make replay runs
// them. Every run logs a digest of its trace, and a failing run prints the last events.
//
// Parts: network.go and conn.go carry the bytes of Raft, gRPC and the data path. mds.go,
// chunkserver.go, client.go and nodes.go are the processes. faults.go injects random faults,
// fleet.go removes and adds servers, and scripts (stage_test.go) do both on purpose. snapshots.go
// takes and reads snapshots, clones.go clones them, and trees.go does all of that with volumes that
// the seed chooses. history.go and losses.go check the answers that clients got, verify.go the data
// on the disks, and differences.go the extents and changes that exports rely on. mounts.go and
// filewriter.go use files as the programs on several mounts do, and filemodel.go checks the
// results. migrations.go moves a guest between front ends that share its volume. audit.go compares
// the status that the cluster reports with what the chunk servers hold. liveness.go requires
// progress while some faults stay for good. second_fault_test.go interrupts each step of each
// recovery, and provable_test.go requires that the cluster then serves what its disks hold. The
// alua_ files run whole target daemons against multipath initiators.
//
// Invariants of the simulator itself:
//   - A killed process is cut off at once, and its disk takes no more writes. So whatever its
//     goroutines still do has no effect.
//   - A stopped process (SIGSTOP) is simulated by the network: bytes to and from it arrive only
//     when it goes on.
//   - No goroutine in the bubble may wait for a lock whose holder sleeps, as virtual time would
//     stand still. So disks are slow between operations, not within them.
//
// No assertion of a server may fail. At the end of a run all faults are healed. Then all
// acknowledged data must be readable, all in-sync replicas must be equal, no chunk may lack a
// replica, no replica may be unverified or stale, and nothing may be left of deleted data.
package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"pstorage/cs/pack"
	"pstorage/cs/store"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// Options of a run.
type Options struct {
	Seed    uint64
	LeftOut rules.Set
	// Faults are the kinds of fault that are injected. A kind that is in the list several times is
	// as many times as frequent. Empty: no faults.
	Faults []Fault
	// Gap is the longest time between the beginnings of two faults; 0: faultGap.
	Gap time.Duration
	// Time is how long the workload runs; 0: runTime.
	Time time.Duration
	// Brief leaves out the sweeps, and the deletions at the end.
	Brief bool
	// Abandoned kills all clients at the end. No client opens their volumes before recovery has
	// taken them over.
	Abandoned bool
	// Snapshots are taken while clients write.
	Snapshots bool
	// Clones are created from the snapshots.
	Clones bool
	// Scrubs run one after the other throughout the workload.
	Scrubs bool
	// Operations is the number of operations on a tree of volumes, snapshots and clones. They
	// replace the clients' usual workload.
	Operations int
	// Mounts makes the clients use shared files through blockstore/files, in place of their usual
	// workload.
	Mounts bool
	// Migrations moves one guest from host to host, in place of the clients' usual workload.
	Migrations bool
	// Packs converts all volumes from one encoding to another throughout the workload.
	Packs bool
	// Journals gives every other chunk server a write journal.
	Journals bool
	// Caches gives every client's machine a read cache.
	Caches bool
	// Standbys adds two metadata servers that vote only in place of others.
	Standbys bool
	// Liveness makes the faults outside a healthy core permanent after the random ones, and
	// requires the core to keep serving. Its guests replace the clients' usual workload.
	Liveness bool
	// Script runs instead of random clients and faults. It must heal all faults that it has
	// injected.
	Script func(*Sim)
}

const (
	runTime      = 60 * time.Second
	metaServers  = 3
	chunkServers = 5
	clientHosts  = 3
	startTimeout = 30 * time.Second // for the cluster to start
)

// metaServers returns the number of metadata servers. One is enough, and fastest, if a run only
// needs many operations.
func (o *Options) metaServers() int {
	if o.Operations > 0 && len(o.Faults) == 0 {
		return 1
	}
	if o.Standbys {
		return metaServers + standbyServers
	}
	return metaServers
}

func (o *Options) diskSize() int64 {
	if o.Journals {
		return 64<<20 + store.MinJournal
	}
	return 64<<20 + internalJournal
}

// Result of a run.
type Result struct {
	Wrong         []string // broken promises
	Trace         string   // only if there are any
	Reads, Writes int
	CacheHits     int            // reads that read caches have served
	Orders        map[string]int // number of orders about packs, by kind
	Done          map[string]int // number of operations, by kind
	Faults        int
	Promoted      int // standbys that have a vote at the end
	Virtual       time.Duration
	Void          bool // the faults went beyond what the system promises to survive, so the disks were not checked
}

// Sim is a run.
type Sim struct {
	onOrder atomic.Pointer[func(*chunkServer, *packpb.Order)] // see orderTap
	onStep  atomic.Pointer[func(*chunkServer)]                // likewise
	stalled stalls

	bypass atomic.Pointer[bool] // whether writes would rather bypass internal journals; nil: at random

	options   Options
	dir       string
	rand      *rand.Rand
	net       *network
	trace     *trace
	history   *history
	losses    *losses
	fileModel fileModel
	mds       []*mds
	servers   []*chunkServer
	clients   []*clientHost
	stopped   chan struct{}  // closed when the workload ends
	done      map[string]int // number of operations that came about, by kind
	faults    int
	promoted  int
	void      bool // more was broken than the system promises to survive
	broken    broken
	// diskFaults: disks have failed or were full, so requests may fail.
	diskFaults atomic.Bool
	cacheHits  atomic.Int64
	attached   atomic.Bool // a volume has had an attachment

	mu              sync.Mutex
	volumes         []*volume            // one for each name, the current one
	stores          map[string]liveStore // of the running chunk servers, by name
	orders          map[string]int
	files           map[uint64]*volume // with those that were removed or replaced
	volumeSnapshots []*volumeSnapshot
	shooting        sync.Map // *moment: snapshots that are being taken
	found           []string

	pathNumber, volumeNumber, snapshotNumber, snapshotIDs, snapshotReads, userNumber int
}

// Run runs a seed. It must not be called within a bubble.
func Run(t *testing.T, o Options) (r Result) {
	dir, err := os.MkdirTemp(memoryDir(), "pstorage-sim-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cryptotest.SetGlobalRandom(t, o.Seed) // for UUIDs, keys and request IDs
	pack.InitCodecs()
	var s *Sim
	defer watchdog(func() string { return fmt.Sprintf("seed %d; the last events:\n%s", o.Seed, s.trace) })()
	synctest.Test(t, func(t *testing.T) {
		if os.Getenv("GOGC") == "off" {
			go collectGarbage(t.Context())
		}
		s = newSim(o, dir)
		begin := time.Now()
		if err := s.run(); err != nil {
			s.wrong("the run was broken off: %v", err)
		}
		s.close()
		r.Virtual = time.Since(begin)
	})
	s.found = append(s.found, s.history.check()...)
	s.found = append(s.found, s.fileModel.check()...)
	r.Reads, r.Writes = s.history.size()
	r.Promoted = s.promoted
	t.Logf("seed %d: %d reads, %d writes, trace digest %016x", o.Seed, r.Reads, r.Writes, s.trace.digest.Sum64())
	r.CacheHits, r.Orders = int(s.cacheHits.Load()), s.orders
	r.Wrong, r.Done, r.Faults, r.Void = s.found, s.done, s.faults, s.void
	if len(r.Wrong) > 0 {
		r.Trace = s.trace.String()
	}
	return r
}

// memoryDir returns a folder in memory, where files are cheap, or an empty string if there is none.
func memoryDir() string {
	const shm = "/dev/shm"
	if info, err := os.Stat(shm); err == nil && info.IsDir() {
		return shm
	}
	return ""
}

func newSim(o Options, dir string) *Sim {
	o.Time = cmp.Or(o.Time, runTime)
	o.Gap = cmp.Or(o.Gap, faultGap)
	s := &Sim{options: o, dir: dir, rand: rand.New(rand.NewPCG(o.Seed, 1)), net: newNetwork(o.Seed), trace: newTrace(),
		history: &history{}, losses: newLosses(), stopped: make(chan struct{}), files: map[uint64]*volume{}, done: map[string]int{}, orders: map[string]int{}}
	s.trace.wrong, s.stores = s.wrong, map[string]liveStore{}
	return s
}

// wrong records that a promise was broken.
func (s *Sim) wrong(format string, args ...any) {
	s.trace.logf("sim", "WRONG: "+format, args...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found = append(s.found, fmt.Sprintf(format, args...))
}

func (s *Sim) hasFound() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.found) > 0
}

// run runs everything but the check of the history.
func (s *Sim) run() error {
	if err := s.start(); err != nil {
		return err
	}
	var auditing sync.WaitGroup
	auditing.Go(s.audit)
	go s.watch()
	var err error
	switch {
	case s.options.Script != nil:
		s.options.Script(s)
		s.stop()
	case s.options.Liveness:
		err = s.checkLiveness()
	default:
		s.workload()
	}
	if auditing.Wait(); err != nil {
		return err
	}
	s.trace.logf("sim", "the workload is over: everything heals")
	if err := s.forgetAttachments(); err != nil {
		return err
	}
	if err := s.verifyFiles(); err != nil {
		return err
	}
	return s.verify()
}

// workload runs clients and faults together.
func (s *Sim) workload() {
	for i := range clientHosts {
		s.clients = append(s.clients, s.newClientHost(i+1))
	}
	var clients sync.WaitGroup
	over := make(chan struct{})
	if s.options.Operations > 0 {
		clients.Go(func() {
			s.growTree()
			close(over)
		})
	} else {
		time.AfterFunc(s.options.Time, func() { close(over) })
		for _, c := range s.clients {
			switch {
			case s.options.Mounts:
				clients.Go(c.runMounts)
			case !s.options.Migrations:
				clients.Go(c.run)
			}
		}
	}
	if s.options.Migrations {
		clients.Go(s.migrate)
	}
	if s.options.Snapshots {
		clients.Go(s.snap)
	}
	if s.options.Packs {
		clients.Go(s.convertContinuously)
	}
	if s.options.Scrubs {
		clients.Go(s.scrubContinuously)
	}
	if s.options.Clones {
		clients.Go(s.makeClones)
	}
	s.breakThings(over)
	s.stop()
	s.heal()
	clients.Wait()
}

func (s *Sim) newClientHost(number int) *clientHost {
	return &clientHost{s: s, ssd: s.newSSD(number), turn: make(chan struct{}, 1), name: fmt.Sprintf("client%d", number),
		number: number, rand: rand.New(rand.NewPCG(s.options.Seed, uint64(100+number)))}
}

func (s *Sim) stop() { close(s.stopped) }

func (s *Sim) stopping() bool { return isClosed(s.stopped) }

// pause sleeps for d, or until the workload ends.
func (s *Sim) pause(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.stopped:
	}
}

// settings are the cluster's parameters. Their times are shorter than the defaults, as virtual time
// costs real time, too.
var settings = map[string]string{"mds.wd.offline_tout": "20s", "mds.wd.remove_grace": "15s", "mds.wd.takeover_tout": "20s"}

// start starts the cluster.
func (s *Sim) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := s.startMeta(ctx, s.options.metaServers()); err != nil {
		return err
	}
	admin, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	if _, err := admin.SetConfig(ctx, &metapb.SetConfigRequest{Set: settings}); err != nil {
		return err
	}
	if s.options.Packs {
		if _, err := admin.SetConfig(ctx, &metapb.SetConfigRequest{Set: packEverything}); err != nil {
			return err
		}
	}
	for n := range chunkServers {
		c, err := s.createChunkServer(n + 1)
		if err == nil {
			s.servers = append(s.servers, c)
			err = c.start()
		}
		if err != nil {
			return err
		}
	}
	if err := s.await(startTimeout, "all chunk servers are active", func() string { return s.unhealthy(ctx, admin) }); err != nil {
		return err
	}
	for _, a := range []*metapb.Attributes{attributes(3, 2), attributes(2, 1)} {
		if err := s.createVolume(ctx, admin, a); err != nil {
			return err
		}
	}
	if s.options.Mounts {
		return s.createSharedFiles(ctx, admin)
	}
	return nil
}

// attributes returns the attributes of a volume that should have norm replicas, and needs least to
// be written.
func attributes(norm, least uint32) *metapb.Attributes {
	return &metapb.Attributes{ReplicasNorm: norm, ReplicasMin: least, ChunkSize: chunkSize, FailureDomain: "host"}
}

func (s *Sim) createVolume(ctx context.Context, admin metapb.MetaClient, a *metapb.Attributes) error {
	f, err := admin.Create(ctx, &metapb.CreateRequest{Path: s.newPath(), Size: 3 * chunkSize, Attributes: a})
	if err == nil {
		s.addVolume(&volume{number: s.next(&s.volumeNumber), path: f.Path, file: f.Id})
	}
	return err
}

// next increments a counter of volumes, snapshots and so on, and returns its old value.
func (s *Sim) next(count *int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	*count++
	return *count - 1
}

// newPath returns a volume name that was not used before.
func (s *Sim) newPath() string { return fmt.Sprintf("/v%d", s.next(&s.pathNumber)) }

// addVolume adds a volume. It replaces the one that had its name, if any.
func (s *Sim) addVolume(v *volume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[v.file] = v
	if i := slices.IndexFunc(s.volumes, func(o *volume) bool { return o.path == v.path }); i >= 0 {
		s.volumes[i] = v
	} else {
		s.volumes = append(s.volumes, v)
	}
}

func (s *Sim) allVolumes() []*volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.volumes)
}

func (s *Sim) chooseVolume(r *rand.Rand) *volume {
	all := s.allVolumes()
	return all[r.IntN(len(all))]
}

// volumeOf returns the volume with a file number.
func (s *Sim) volumeOf(file uint64) *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files[file]
}

// await waits, in virtual time, until missing returns an empty string.
func (s *Sim) await(limit time.Duration, what string, missing func() string) error {
	last := ""
	for end := time.Now().Add(limit); ; time.Sleep(200 * time.Millisecond) {
		if last = missing(); last == "" {
			return nil
		}
		if s.hasFound() {
			return fmt.Errorf("with findings there is no waiting until %s: %s", what, last)
		}
		if time.Now().After(end) {
			return fmt.Errorf("not within %v: %s: %s", limit, what, last)
		}
	}
}

// close stops everything.
func (s *Sim) close() {
	var errs []error
	for _, c := range s.servers {
		if c.server != nil {
			errs = append(errs, c.server.Close(), c.meta.Close())
		}
	}
	for _, m := range s.mds {
		if m.running() != nil {
			m.stop()
		}
	}
	time.Sleep(raftWait) // Raft does not wait for its requests for votes
	if err := errors.Join(errs...); err != nil {
		s.wrong("closing chunk servers: %v", err)
	}
}
