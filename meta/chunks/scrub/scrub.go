// Package scrub finds damaged data. The Engine orders chunk servers to verify their replicas, and
// to repair chunks that are bad in every replica. Runs walk through all chunks, or those of a
// volume, and also compare the replicas with each other (package compare).
//
// # DESIGN
//
// Invariant: scrubbing changes no members, except to give up blocks. Chunk servers report what they
// find as bad replicas; package recovery drops and rebuilds these by its rules (R4, R6, R7).
// Repair replaces a block by one that matches the checksum which the replica already has. The
// replica's contents do not change, so no version or epoch matters, and nothing has to be
// committed.
//
// Each chunk server chooses itself which replica it verifies next, and has the dates in its own
// database. It writes a small record for each verification, where the metadata servers would need a
// Raft entry, or 8 bytes of memory for each replica. The leader only tells it how many to verify,
// and hears the dates by file, for administrators.
//
// Repair is for chunks without a sound replica. Each replica gets its bad blocks from the others.
// The first one that is whole again is sound, and recovery then drops the others. Blocks that no
// member has are taken from former members' replicas, if they match the checksum.
//
// Giving up (lost.go, R10lost): a block that no server has becomes lost in the only replica in
// sync, and reading it fails from then on. That happens only after a repair has failed, and while
// no server is away that may have a good copy: all that are up have answered, for each block, that
// they have none. If several replicas are in sync, and the same block is bad in all, the others
// leave first. The leader counts the blocks in the file's record before they are given up (twice,
// if the leader changes in between). The replica is sound then, and rebuilds go on.
//
// A run commits its position after each batch of chunks, so the next leader continues it. Chunks
// that cannot be checked at the moment are postponed, and never count as checked.
//
// Goroutines: Engine.Run, one for each server that verifies, and one for each that repairs;
// Runs.Run, one for each run, and one for each chunk of a batch or of the Guard. Locks: Engine.mu
// and Runs.changing come before views of the state machine and the locks of package sessions.
// Guard.mu comes last.
package scrub

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

const (
	// tick is how often the engine looks for servers with work to do.
	tick = time.Second
	// maxDue is the most replicas that one command orders to verify; maxAsked, of those that were
	// asked for by name.
	maxDue   = 256
	maxAsked = 256
	// stall is how long a server may report no progress on a verification.
	stall = time.Minute
	// maxWaiting bounds the replicas of one server that were asked for by name and wait.
	maxWaiting = 4096
)

// Leader is what scrubbing uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Settings() config.Settings
	Alter(ctx context.Context, files []*fsmpb.FileChanges) ([]fsm.Outcome, error)
	Propose(context.Context, *fsmpb.Command) (any, error)
	LeftOut() rules.Set // rules switched off by tests
}

// Engine does the scrubbing of one leader.
type Engine struct {
	leader   Leader
	sessions *sessions.Registry
	log      *slog.Logger
	metrics  metrics
	changed  func() // called when a replica is sound again
	done     chan struct{}
	work     sync.WaitGroup
	repaired atomic.Uint64

	mu      sync.Mutex
	servers map[uint32]*server
	found   map[fsm.ChunkKey]bool // chunks with a bad replica, until they are whole
	failed  failures              // chunks that could not be repaired
}

// server is the state of one chunk server's verification.
type server struct {
	credit    float64 // replicas that are due for verification
	asked     []fsm.ChunkKey
	verifying bool
	repairing bool
}

// New returns an engine that does nothing before Run. changed must not block.
func New(l Leader, s *sessions.Registry, log *slog.Logger, changed func()) *Engine {
	return &Engine{leader: l, sessions: s, log: log, metrics: newMetrics(), changed: changed, done: make(chan struct{}),
		servers: map[uint32]*server{}, found: map[fsm.ChunkKey]bool{}, failed: failures{}}
}

// Done is closed when Run has returned and all its goroutines have ended.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	defer e.work.Wait()
	retry.Every(ctx.Done(), tick, nil, func() { e.pass(ctx) })
}

func (e *Engine) pass(ctx context.Context) {
	set := e.leader.Settings()
	for _, s := range e.sessions.Up() {
		e.verify(ctx, s, set)
		e.repair(ctx, s, set)
	}
	e.countRepaired()
}

// Ask orders a server to verify replicas soon. A reader has reported them as bad, and its report
// alone is no reason to drop them.
func (e *Engine) Ask(id uint32, keys []fsm.ChunkKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.server(id)
	for _, k := range keys {
		if len(s.asked) < maxWaiting && !slices.Contains(s.asked, k) {
			s.asked = append(s.asked, k)
		}
	}
}

// server returns a server's state. A new one starts at a random point of its period, so that not
// all servers read at the same time. Called with mu held.
func (e *Engine) server(id uint32) *server {
	s := e.servers[id]
	if s == nil {
		s = &server{credit: rand.Float64()}
		e.servers[id] = s
	}
	return s
}

// verify orders a server to verify the replicas that are due, unless it is still busy.
func (e *Engine) verify(ctx context.Context, s *sessions.Session, set config.Settings) {
	e.mu.Lock()
	defer e.mu.Unlock()
	own := e.server(s.ID)
	perMinute := float64(set.VerifyChunks)
	own.credit = min(own.credit+perMinute*tick.Seconds()/time.Minute.Seconds(), max(perMinute, 1))
	if set.VerifyChunks == 0 {
		own.credit = 0
	}
	due := min(int(own.credit), maxDue)
	if own.verifying || due+len(own.asked) == 0 {
		return
	}
	m := &metapb.Verify{Due: uint32(due), BytesPerSecond: set.VerifyRate}
	for _, k := range own.asked[:min(len(own.asked), maxAsked)] {
		m.Chunks = append(m.Chunks, &metapb.ChunkAt{File: k.File, Index: k.Index})
	}
	own.asked = own.asked[len(m.Chunks):]
	own.credit -= float64(due)
	own.verifying = true
	e.work.Go(func() {
		_, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Verify{Verify: m}}, stall)
		if err != nil && ctx.Err() == nil {
			e.log.Info("scrub failed", "server", s.ID, "error", err)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		own.verifying = false
	})
}
