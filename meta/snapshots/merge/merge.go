// Package merge orders chunk servers to merge the layers of deleted snapshots into the next ones,
// and to discard data that nothing shows any more.
//
// # DESIGN
//
// Invariant: a layer is removed from its file's list only when every server that is a member of one
// of the file's chunks has answered that none of its replicas has anything to merge. Members that
// are down are waited for until recovery drops them. The engine reads the list of servers again
// just before. A server that becomes a member later learns from the file's list that the layer is
// gone, and keeps its blocks as a part of the next one (R11belong). So former members get the order
// if they are up, but are not waited for.
//
// All data are in the state: the record of a snapshot that is being deleted. A server that has
// merged a layer already answers at once, so the next leader asks all servers again.
//
// The last layer of a retired state, with the data that a switch has left and the layers merged
// into it, is discarded, since no client reads or writes it. The layer of a deleted snapshot stays
// while the snapshot has children.
//
// No layer is merged while a chunk server is attached that would do so by checksums (R23).
//
// Of each file one layer is merged at a time, the lowest first. While that waits, the layers of
// deleted snapshots right above it join it. The number of files is limited, except for those that
// only wait for servers which are down or have failed: there may be many, for days. The servers
// schedule the work themselves, within the limits of recovery.
//
// Goroutines: Run, one for each order under way, and one for each entry proposed. Lock: Engine.mu,
// for the jobs; it comes before views of the state machine and the locks of package sessions.
package merge

import (
	"cmp"
	"context"
	"log/slog"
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
)

const (
	// tick is how often the engine looks at its jobs.
	tick = time.Second
	// scanInterval is how often the engine looks for deleted snapshots without being told of any.
	scanInterval = 30 * time.Second
	// scanBatch deleted snapshots put off the next scan by scanPause. So scans take a bounded
	// share of the leader's time, however often snapshots are deleted.
	scanBatch = 1000
	scanPause = 100 * time.Millisecond
	// maxJobs is how many files are under way at once, besides those that only wait for servers which
	// are down or have failed.
	maxJobs = 64
	// pollInterval is how often a job that waits for servers reads again which servers have replicas
	// of its file. With many files it does so less often.
	pollInterval = 10 * time.Second
	// stall is how long a server may report no progress on an order.
	stall = time.Minute
	// pause is the time until a failed order or entry is repeated.
	pause = 5 * time.Second
)

// Leader is what merging uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Settings() config.Settings
	// Merged removes a layer from a file, with the deleted snapshot that it was the newest layer of.
	Merged(ctx context.Context, file uint64, layer uint32) error
	// Emptied notes that no server has data of a retired state's last layer any more.
	Emptied(ctx context.Context, file uint64) error
}

// Engine merges layers for one leader.
type Engine struct {
	leader   Leader
	sessions *sessions.Registry
	log      *slog.Logger
	kicked   chan struct{} // capacity 1: there may be new work
	progress chan struct{} // capacity 1: a job can continue
	queued   atomic.Int64  // deleted snapshots, and retired states with a last layer to discard, those under way included
	done     chan struct{}
	work     sync.WaitGroup
	stalled  atomic.Pointer[map[uint64]obstacle] // by file, as of the last pass

	mu   sync.Mutex
	jobs map[uint64]*job // by file
	busy int             // jobs that count against maxJobs

	postponed map[uint64]int // calls of Postpone, by file
}

// job is a layer that is being merged, or discarded.
type job struct {
	file        uint64
	layer, into uint32
	emptying    bool // the layer is a retired state's last one, and is discarded
	servers     map[uint32]*order
	looked      time.Time
	again       time.Time // not before that time
	proposing   bool
	waits       bool     // only for servers that are down or have failed
	obstacle    obstacle // why it waits
	over        bool
}

// order is the state of an order to one server.
type order struct {
	underway bool
	answered bool
	former   bool      // the server is no member of any chunk
	failed   bool      // the last attempt
	again    time.Time // not before
}

// New returns an engine that does nothing before Run.
func New(l Leader, s *sessions.Registry, log *slog.Logger) *Engine {
	return &Engine{leader: l, sessions: s, log: log, kicked: make(chan struct{}, 1), done: make(chan struct{}), jobs: map[uint64]*job{},
		progress: make(chan struct{}, 1), postponed: map[uint64]int{}}
}

// Kick makes the engine look for work, for example after a snapshot was deleted. It does not block.
func (e *Engine) Kick() {
	retry.Wake(e.kicked)
}

// Done is closed when Run has returned and all its goroutines have ended.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Queued returns how many deleted snapshots have a layer that is still to be merged.
func (e *Engine) Queued() int { return int(e.queued.Load()) }

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	defer e.work.Wait()
	timer := time.NewTicker(tick)
	defer timer.Stop()
	var due, earliest time.Time // of the next scan
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.kicked:
			due = earliest
		case <-e.progress:
		case <-timer.C:
		}
		if !time.Now().Before(due) {
			rest := time.Duration(e.scan()/scanBatch) * scanPause
			due, earliest = time.Now().Add(max(rest, scanInterval)), time.Now().Add(rest)
		}
		e.pass(ctx)
	}
}

// scan looks for deleted snapshots, and begins a job for the lowest layer of each file. It returns
// how many snapshots it has read.
func (e *Engine) scan() (snapshots int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var queued int64
	mayBegin := func(file uint64) bool {
		queued++
		return e.jobs[file] == nil && e.postponed[file] == 0 && e.busy < maxJobs
	}
	err := e.leader.View(func(v *fsm.View) error {
		v.Emptying(func(file uint64, n *fsmpb.Node) bool {
			if mayBegin(file) {
				e.add(&job{file: file, layer: n.Layers[len(n.Layers)-1], emptying: true})
			}
			return true
		})
		for s := range fsm.DeletedSnapshots(v) {
			if snapshots++; !v.Needed(s) && mayBegin(s.File) {
				e.begin(v, s)
			}
		}
		return nil
	})
	if err != nil {
		e.log.Error("cannot scan for deleted snapshots", "error", err)
	} else {
		e.queued.Store(queued)
	}
	return snapshots
}

// add begins a job. Called with mu held.
func (e *Engine) add(j *job) {
	j.servers = map[uint32]*order{}
	e.jobs[j.file] = j
	e.busy++
}

// begin makes a job to merge a layer. Called with mu held.
func (e *Engine) begin(v *fsm.View, s *fsmpb.Snapshot) {
	f, err := v.File(s.File)
	if err != nil {
		return
	}
	for _, l := range f.Node.Layers {
		if l > s.Layer {
			e.add(&job{file: s.File, layer: s.Layer, into: l})
			return
		}
	}
}

// pass sends the orders that are due, and ends finished jobs.
func (e *Engine) pass(ctx context.Context) {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.noteStalled()
	every := pollInterval * time.Duration(1+len(e.jobs)/maxJobs)
	for file, j := range e.jobs {
		if j.over {
			delete(e.jobs, file)
			e.wait(j, true) // it does not count against maxJobs any more
			e.Kick()        // for the next layer, of this file or another
			continue
		}
		if j.waits && e.busy >= maxJobs { // its servers may have come back, but there are too many jobs
			continue
		}
		if j.proposing || time.Now().Before(j.again) || time.Since(j.looked) >= every && !e.look(j) || !e.order(ctx, j) {
			continue
		}
		if e.look(j) && e.order(ctx, j) {
			e.end(ctx, j)
		}
	}
}

// look makes a job find its servers.
func (e *Engine) look(j *job) bool {
	return e.leader.View(func(v *fsm.View) error {
		j.look(v)
		if j.waits {
			j.reach(v)
		}
		j.looked = time.Now()
		return nil
	}) == nil
}

// look finds the servers that may have replicas of the file. Called with Engine.mu held.
func (j *job) look(v *fsm.View) {
	may, member := map[uint32]bool{}, map[uint32]bool{}
	v.Chunks(j.file, 0, func(_ uint32, c *fsm.Chunk) bool {
		for _, list := range [][]uint32{c.Insync, c.Syncing} {
			for _, id := range list {
				may[id], member[id] = true, true
			}
		}
		for _, f := range c.Former {
			may[f.Server] = true
		}
		return true
	})
	for id := range may {
		if s := v.Server(id); s == nil || s.Dropped {
			delete(may, id)
		} else if j.servers[id] == nil {
			j.servers[id] = &order{}
		}
	}
	for id, o := range j.servers {
		if o.former = !member[id]; !may[id] && !o.underway {
			delete(j.servers, id)
		}
	}
}

// reach extends a job that waits by the layers of later deleted snapshots right above its own. So
// the servers that are up need not wait as well, and free the space. Called with Engine.mu held.
func (j *job) reach(v *fsm.View) {
	f, err := v.File(j.file)
	if err != nil || j.emptying {
		return
	}
	for _, l := range v.Standing(j.file, f.Node) {
		if l <= j.layer {
			continue
		}
		if l != j.into {
			j.into = l
			for _, o := range j.servers {
				o.answered = false
			}
		}
		return
	}
}

// order sends the job's order to servers that are up and have not answered it yet. It tells whether
// all have answered. Called with mu held.
func (e *Engine) order(ctx context.Context, j *job) (all bool) {
	left, stuck, why := 0, 0, obstacle{}
	for id, o := range j.servers {
		s := e.sessions.Get(id)
		if o.answered || o.former && !o.underway && (s == nil || o.failed) {
			continue
		}
		left++
		usable := s != nil
		if !usable && !o.underway || o.failed {
			if stuck++; why.server == 0 || id < why.server {
				why = obstacle{server: id, down: s == nil}
			}
		}
		if !usable || o.underway || time.Now().Before(o.again) {
			continue
		}
		o.underway = true
		m := &metapb.Merge{File: j.file, Layer: j.layer, Into: j.into, Discard: j.emptying}
		e.work.Go(func() { e.tell(ctx, m, o, s) })
	}
	if e.wait(j, left > 0 && left == stuck); j.waits {
		why.since = cmp.Or(j.obstacle.since, time.Now())
	}
	j.obstacle = why
	return left == 0
}

// wait notes whether a job only waits for servers that are down or failing. Called with mu held.
func (e *Engine) wait(j *job, waits bool) {
	switch {
	case waits && !j.waits:
		e.busy--
		e.Kick() // another job can begin
	case !waits && j.waits:
		e.busy++
	}
	j.waits = waits
}

// tell sends an order to one server and waits for its outcome.
func (e *Engine) tell(ctx context.Context, m *metapb.Merge, o *order, s *sessions.Session) {
	m.BytesPerSecond = e.leader.Settings().RecoveryRate
	_, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Merge{Merge: m}}, stall)
	if err != nil && ctx.Err() == nil {
		e.log.Info("layer merge failed", "server", s.ID, "file", m.File, "layer", m.Layer, "into", m.Into, "error", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	o.underway, o.answered, o.failed, o.again = false, err == nil, err != nil, time.Now().Add(pause)
	retry.Wake(e.progress)
}

// end removes the job's layer from its file. Called with mu held.
func (e *Engine) end(ctx context.Context, j *job) {
	j.proposing = true
	e.work.Go(func() {
		err := e.note(ctx, j)
		gone := err != nil && e.ended(j)
		switch {
		case err == nil:
			e.log.Info("unused layer removed", "file", j.file, "layer", j.layer, "into", j.into, "discarded", j.emptying)
		case !gone && ctx.Err() == nil:
			e.log.Warn("cannot record a completed layer merge", "file", j.file, "layer", j.layer, "error", err)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		j.proposing, j.over, j.again = false, err == nil || gone, time.Now().Add(pause)
		retry.Wake(e.progress)
	})
}

// note commits that a job is done.
func (e *Engine) note(ctx context.Context, j *job) error {
	if j.emptying {
		return e.leader.Emptied(ctx, j.file)
	}
	return e.leader.Merged(ctx, j.file, j.layer)
}

// ended tells whether the job has nothing left to do, since the file or the layer does not exist
// any more, or the layer is empty already.
func (e *Engine) ended(j *job) (over bool) {
	_ = e.leader.View(func(v *fsm.View) error {
		f, err := v.File(j.file)
		switch {
		case err != nil:
			over = true
		case j.emptying:
			over = !f.Node.Emptying
		default:
			over = !slices.Contains(f.Node.Layers, j.layer)
		}
		return nil
	})
	return over
}
