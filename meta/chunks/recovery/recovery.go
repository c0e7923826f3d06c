// Package recovery makes chunks whole. It runs on the leading metadata server: it decides what
// becomes of unverified replicas (R6), rebuilds missing ones (R7), moves replicas to better places,
// and orders chunk servers to remove replicas that belong to nothing (R12).
//
// # Invariant
//
// Each step is either a command that does no harm if nothing follows, or one entry of the state
// machine that is refused if the chunk's version has changed since the decision. So a lease that is
// granted, a replica that the holder drops, or the loss of leadership may interrupt a step
// anywhere. Recovery then begins again from the chunk table, and has nothing to remember.
//
// # Rebuilding (plan.go, rebuild.go)
//
//  1. The target prepares a replica with the chunk's next version, and takes writes under that
//     version from then on.
//  2. One entry makes the replica syncing. It names the epoch for which the target has prepared,
//     and requires that the file, or at least the chunk, is clean.
//  3. All replicas in sync get the new version. A writer with the old map is refused from then on,
//     and learns of the target.
//  4. The target pulls the blocks that it lacks.
//  5. One entry, which names the same version, makes the replica in sync, and the leader tells the
//     target (Promote).
//
// Chunks are rebuilt in batches, with one command per server and step and one entry per step.
// Chunks that cannot be written go first. Since a batch waits for the slowest of its servers, it
// combines chunks that need the same servers, and each chunk is done when its own pulls are.
//
// # Unverified replicas (source.go, unverified.go, absent.go, catchup.go)
//
//  1. If enough replicas in sync are up and sound, an unverified one leaves the chunk. If too few
//     are, it catches up with one of them in place.
//  2. Otherwise, members that are down leave after a wait, if a trial shows that no block needs
//     them.
//  3. If all are unverified, and all are up, the best is cleared with the chunk's next version.
//  4. Then the others catch up with it.
//
// If the best one has lost power, too, that loss is committed before it serves clients (R9loss).
// A corrupt replica leaves only after the others were verified (survivors.go). Beside a single
// other one, it is repaired in place (repair.go), and a member that is down stays until it is
// replaced (replace.go).
//
// # Metadata that miss changes (follow.go, verify_metadata.go, verify_files.go)
//
// If replicas have higher versions than the chunk table, and none of them was just made the source,
// the table misses changes. It takes over their version.
//
// Metadata that were recovered from one server are verified first: until every chunk server has
// reported its replicas, recovery does nothing else. Then the metadata take over what the chunk
// servers know better.
//
// # Chunks of which no copy is left (lost.go)
//
// A chunk is recreated as lost if all servers that had it in sync were dropped by force:
//
//  1. The target prepares a replica with the next version, in which all blocks are lost.
//  2. One entry replaces the old replicas by the new ones. It is refused if one of the old servers
//     can come back.
//
// If a former member still has a replica, that is salvaged instead (revive.go).
//
// # Moving (moves.go, search.go, rebalance.go; package balance decides)
//
// A replica should be elsewhere if its server is released, or if that improves its failure domain,
// its tier, or the balance between servers. It also moves if its server has no space for a write to
// it (starved.go).
//
//  1. Recovery rebuilds it at the better place, in addition to the others.
//  2. The chunk then has one replica too many. The worst one leaves, once the others in sync, up
//     and sound are as many as the norm, and one of them was verified (surplus.go).
//
// Both steps follow from the chunk's record alone. Each pass looks at the chunks of released
// servers. All chunks are searched when locations or attributes have changed, and at intervals.
//
// # Taking over (takeover.go)
//
// A file that its holder has left unclean cannot be rebuilt. If no client opens it again,
// recovery's own client does: it opens, fences, reconciles and closes the file, and gives way to
// any other client at once. It begins only while every replica in sync of the file is up and sound,
// so that it has to drop none. Chunks that have no sound replica at all do not count.
//
// # Sweeping (sweep.go)
//
// The leader orders chunk servers to remove the garbage of deleted files at once, and, after a
// grace period, stale replicas of whole chunks and replicas without a record. Before each removal
// it verifies that it still leads. After mds-recover, it removes nothing until the result is
// accepted.
//
// # Goroutines
//
//   - Run decides.
//   - Each batch of rebuilds, and each batch of replicas to be cleared or to catch up, has one that
//     carries it out, and one more for each replica.
//   - Sweeping has one, and one more for each server under way.
//   - Each kind of check (checks.go) has two, and one more for each chunk and replica under way.
//   - Taking over has one, and one more for each file under way.
//
// # Locks
//
// Engine.mu guards the list of what is under way. Searches do not hold it (workload.go). It comes
// before pauses.mu.
package recovery

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/rules"
)

const (
	// tick is how often a pass runs without an event.
	tick = time.Second
	// sweepInterval is how often the sweeper looks.
	sweepInterval = 5 * time.Second
	// offlineInterval is how often the engine searches the chunks of offline servers again, once none
	// of them could be dropped.
	offlineInterval = 10 * time.Second
	// scanLimit is the most chunks that one pass looks at.
	scanLimit = 20000
)

// Leader is what recovery uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Verify(ctx context.Context) error
	Settings() config.Settings
	Alter(ctx context.Context, files []*fsmpb.FileChanges) ([]fsm.Outcome, error)
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	Forget(ctx context.Context, server uint32, keys []fsm.ChunkKey) error
	Swept(ctx context.Context, server uint32, blocks []fsm.Block) error
	// DropServer takes a released server out of the cluster when no chunk needs it any more.
	DropServer(ctx context.Context, server uint32) error
	// LeaseOver tells whether no client may rely on a lease on a file any more. If TakesOver is true,
	// TakeOver lets a client of recovery's own do what a new holder does (R5) and close the file.
	LeaseOver(file uint64, n *fsmpb.Node) bool
	TakesOver() bool
	TakeOver(ctx context.Context, f *fsm.File) error
	// Daemons knows which clients have ended.
	Daemons() *daemons.Registry
	// ReconciledChunk tells whether the file's holder of that epoch has fenced and reconciled a chunk
	// (R5), although it has not finished others yet.
	ReconciledChunk(k fsm.ChunkKey, epoch uint64) bool
	// VerifyReplica orders a server to verify a replica.
	VerifyReplica(server uint32, k fsm.ChunkKey)
	// RecordTornBlocks commits that a source is about to keep blocks of a chunk that may be corrupt.
	RecordTornBlocks(ctx context.Context, k fsm.ChunkKey) error
	// Compared tells whether a chunk was checked for diverged replicas since the upgrade (R22keep). If
	// not, that begins, and Kick follows.
	Compared(v *fsm.View, k fsm.ChunkKey) bool
	// CheckSurplus reads replicas. It fails unless they are intact, and all versions of any diverged
	// blocks are saved.
	CheckSurplus(ctx context.Context, k fsm.ChunkKey, c SurplusCheck) error
	// Converting reports whether a chunk is being packed or unpacked.
	Converting(k fsm.ChunkKey) bool
	LeftOut() rules.Set // rules switched off by tests
	// Verifying tells whether the metadata were recovered, and some chunk servers have not yet
	// reported their replicas. EndVerification notes that all have.
	Verifying() bool
	EndVerification() error
}

// Engine does the recovery of one leader.
type Engine struct {
	leader    Leader
	sessions  *sessions.Registry
	log       *slog.Logger
	metrics   metrics
	kicked    chan struct{}
	sweepNow  chan struct{}
	done      chan struct{}
	work      sync.WaitGroup
	slots     slots
	awaited   *awaited
	unproven  unproven
	survivors survivors
	surplus   *checks
	repairs   *checks
	meter     meter
	revivals  revivals

	place       fsm.ChunkKey // where the next pass over the watched chunks begins
	count       int
	nextOffline time.Time
	anyOffline  bool
	nextCount   time.Time
	unmissed    map[uint32]bool // offline servers that no chunk misses a replica of
	nextLost    time.Time
	kept        map[uint32][]fsm.ChunkKey    // by server: chunks in which it stays until it is replaced
	unheard     map[uint32]*sessions.Session // servers whose next message the last judge has waited for

	nextPostponed time.Time
	examination   examination
	moves
	pauses   pauses
	setbacks setbacks

	mu sync.Mutex
	workload
	news    news
	waits   map[fsm.ChunkKey]uint64 // chunks that wait for verification, with the version at which their losses are committed
	stopped bool                    // too many servers are offline, so their replicas are not copied to others; only Run changes it
}

// New returns an engine that does nothing before Run.
func New(l Leader, s *sessions.Registry, log *slog.Logger) *Engine {
	e := &Engine{leader: l, sessions: s, log: log, metrics: newMetrics(), kicked: make(chan struct{}, 1), done: make(chan struct{}),
		workload: newWorkload(), awaited: newAwaited(), waits: map[fsm.ChunkKey]uint64{}, pauses: pauses{sessions: s, all: map[pauseKey]pause{}},
		sweepNow: make(chan struct{}, 1), moves: newMoves(), unmissed: map[uint32]bool{}, meter: meter{began: time.Now()},
		setbacks: setbacks{files: map[uint64]*failingChunk{}}}
	e.survivors, e.surplus = survivors{newChecks(maxSurvivorChecks, log, e.Kick), s}, newChecks(2*maxMoves, log, e.Kick)
	e.revivals.turn = make(chan struct{}, 1)
	e.revivals.inspections = map[fsm.ChunkKey]inspection{}
	e.repairs, e.kept = newChecks(maxRepairs, log, e.Kick), map[uint32][]fsm.ChunkKey{}
	return e
}

// Kick makes Run begin a pass soon. It does not block.
func (e *Engine) Kick() {
	retry.Wake(e.kicked)
}

// Stopped reports whether so many servers are offline that their data is not rebuilt elsewhere.
func (e *Engine) Stopped() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.stopped
}

// Done is closed when Run has returned and all its goroutines have ended.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	defer e.work.Wait()
	e.work.Go(func() { e.sweepLoop(ctx) })
	e.work.Go(func() { e.survivors.run(ctx) })
	e.work.Go(func() { e.surplus.run(ctx) })
	e.work.Go(func() { e.repairs.run(ctx) })
	if e.leader.TakesOver() {
		e.work.Go(func() { e.takeOverLoop(ctx) })
	}
	timer := time.NewTicker(tick)
	defer timer.Stop()
	for ctx.Err() == nil {
		start := time.Now()
		e.pass(ctx)
		retry.Wait(ctx.Done(), min(time.Since(start), tick)) // so that others can work
		select {
		case <-ctx.Done():
		case <-e.kicked:
			e.place, e.count = fsm.ChunkKey{}, 0 // the most urgent first
		case <-e.awaited.due:
		case <-timer.C:
		}
	}
}

// step is a part of a pass.
type step struct {
	name string
	do   func(context.Context) error
}

func (e *Engine) pass(ctx context.Context) {
	steps := []step{{"follow replicas", e.follow}, {"resolve unverified replicas", e.resolve},
		{"count offline servers", e.countOffline}, {"drop offline servers", e.dropOffline},
		{"drop replicas in maintenance", e.dropPostponed}, {"plan rebuilds", e.plan},
		{"replace lost chunks", e.replaceLost}, {"plan moves", e.move}}
	if e.leader.Verifying() {
		steps = []step{{"verify the metadata", e.verifyMetadata}}
	}
	for _, step := range steps {
		if err := step.do(ctx); err != nil && ctx.Err() == nil {
			e.log.Warn("recovery", "step", step.name, "error", err)
		}
	}
}

// Interrupt ends the rebuilds that the chunk table has ended.
func (e *Engine) Interrupt(outcomes []fsm.Outcome) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, o := range outcomes {
		if a := e.active[o.Key]; a != nil {
			a.interrupted.Store(true)
			a.cancel()
		}
	}
}

// Changed handles changes of members that recovery did not make. byHolder: the holder had a replica
// dropped. If that was rebuilt lately, it is not rebuilt on the same server at once: something is
// wrong between the holder and the server that recovery cannot see.
func (e *Engine) Changed(outcomes []fsm.Outcome, byHolder bool) {
	outcomes = slices.DeleteFunc(slices.Clone(outcomes), func(o fsm.Outcome) bool { return o.Err != nil })
	e.Interrupt(outcomes)
	for _, o := range outcomes {
		if byHolder {
			e.avoid(o)
		}
	}
	e.Kick()
}

// avoid keeps a chunk off servers for a while whose replicas its holder had dropped.
func (e *Engine) avoid(o fsm.Outcome) {
	for _, server := range o.Before.Syncing {
		if !o.Chunk.Member(server) {
			e.pauses.failed(o.Key, server)
		}
	}
	for _, server := range o.Before.Insync {
		if !o.Chunk.Member(server) {
			e.pauses.relapsed(o.Key, server)
		}
	}
}

var _ prometheus.Collector = (*Engine)(nil)
