// Package consolidate keeps chains of parents short. It has copies made of snapshots, which replace
// several levels of a chain by one (package fsm, "Copies"). It also frees the blocks of deleted
// snapshots that nothing reads any more ("Compaction").
//
// # DESIGN
//
// The state machine decides which copies are wanted, and keeps the unfinished ones. The engine only
// remembers which of them it has filled. A new leader fills them again, which skips the blocks that
// they have already.
//
// A copy needs space before it frees any. One that merely frees space begins only if it certainly
// fits. An urgent one also begins while the cluster is not low on space. Either is abandoned when
// that no longer holds, so that it does not take the space that users' writes need.
//
// Goroutines: Run, the surveyor, and one for each copy that is being worked on. Locks: Engine.mu,
// for the jobs, comes before views of the state machine, and those before surveyor.mu.
package consolidate

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/liveness"
)

const (
	// JobKind is the kind of the jobs that fill copies (package jobs).
	JobKind = "merge"
	// MaxRunning limits the copies that are made at a time. The leader may have to fill them all.
	MaxRunning = 3
)

const (
	// scanInterval is how often the engine looks for work without being told of any, and
	// busyInterval how often while it has some.
	scanInterval = 30 * time.Second
	busyInterval = 2 * time.Second
	// minInterval keeps a burst of changes from causing a scan each.
	minInterval = 100 * time.Millisecond
	// maxMerges limits the copies that are made at a time only to free space.
	maxMerges = 1
	// firstRetry is the pause after a failure. It doubles up to lastRetry, which is also the pause
	// after a copy was abandoned for lack of space.
	firstRetry = time.Second
	lastRetry  = 5 * time.Minute
)

var (
	// ErrNoSpace: the cluster cannot spare the space for a copy.
	ErrNoSpace  = errors.New("the cluster has too little free space for the merged data")
	errDegraded = errors.New("the merged data does not have all its replicas yet")
	errSpoiled  = errors.New("some blocks are lost, or the chain has changed")
)

// Leader is what the engine uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	// CheckCopySpace returns ErrNoSpace if a copy must not continue, or another error if that is not
	// known at the moment.
	CheckCopySpace(v *fsm.View, c *fsm.Copy) error
	// FillCopy has a client write the data of an unfinished copy, and flush and close its file. It
	// returns the epoch of that lease, and reports the offset that was reached. dead may be nil.
	FillCopy(ctx context.Context, file uint64, dead *liveness.Map, progress *atomic.Int64) (epoch uint64, err error)
	// Measure finds the dead blocks of a level, as a client with the identity as.
	Measure(ctx context.Context, as *metapb.Client, q liveness.Query) (*liveness.Map, error)
	// FreezeLayer has an open volume flush its top layer and continue in a new one. The frozen layer
	// is not merged until release is called.
	FreezeLayer(ctx context.Context, f *fsm.File) (release func(), err error)
}

// Engine makes copies for one leader.
type Engine struct {
	leader   Leader
	log      *slog.Logger
	kicked   chan struct{} // capacity 1
	done     chan struct{}
	work     sync.WaitGroup
	surveyor *surveyor

	lackingSpace atomic.Pointer[[]string] // the paths of volumes whose compaction does not fit

	mu   sync.Mutex
	jobs map[string]*job // by the ID of the original, which a rollback does not change
}

// job is the work on one copy.
type job struct {
	urgent  bool
	cancel  context.CancelFunc // nil: no goroutine works on it
	filled  filled
	reached atomic.Int64
	dead    atomic.Pointer[liveness.Map] // of a compaction, once it is measured exactly
	blocked error                        // why it waits; nil: it does not
	noSpace bool                         // at the last scan
	again   time.Time
	pause   time.Duration
}

// filled identifies the lease under which a copy has received all its data.
type filled struct{ file, epoch uint64 }

// New returns an engine that does nothing before Run.
func New(l Leader, log *slog.Logger) *Engine {
	e := &Engine{leader: l, log: log, kicked: make(chan struct{}, 1), done: make(chan struct{}), jobs: map[string]*job{}}
	e.surveyor = &surveyor{leader: l, log: log, found: e.Kick, id: uuid.New()}
	return e
}

// Kick makes the engine look for work. It does not block.
func (e *Engine) Kick() { retry.Wake(e.kicked) }

// Done is closed when Run has returned and all its goroutines have ended.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	defer e.work.Wait()
	e.work.Go(func() { e.surveyor.run(ctx) })
	for retry.Wait(ctx.Done(), minInterval) {
		interval := scanInterval
		if e.scan(ctx) {
			interval = busyInterval
		}
		select {
		case <-ctx.Done():
		case <-e.kicked:
		case <-time.After(interval):
		}
	}
}

// List describes the copies that are wanted for volumes at or below a path.
func (e *Engine) List(path string) (list []*metapb.Consolidation, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	err = e.leader.View(func(v *fsm.View) error {
		for _, c := range e.wanted(v) {
			out := &metapb.Consolidation{Path: v.Path(c.Volume), Depth: uint32(c.Depth), Merged: uint32(c.Levels), Size: c.Size}
			if c.Compacts() {
				out.Reclaimable = e.surveyor.estimateOf(c.Original).Dead
			}
			if j := e.jobs[string(c.Original)]; j != nil {
				if out.Done = uint64(j.reached.Load()); j.blocked != nil {
					out.Blocked = j.blocked.Error()
				}
			}
			if fsm.Within(out.Path, path) {
				list = append(list, out)
			}
		}
		return nil
	})
	return list, err
}

// scan brings the jobs in line with the wanted copies, and reports whether there are any.
func (e *Engine) scan(ctx context.Context) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	err := e.leader.View(func(v *fsm.View) error {
		copies := e.wanted(v)
		e.dropJobs(copies)
		var lacking []string
		for _, c := range copies {
			j := cmp.Or(e.jobs[string(c.Original)], &job{})
			e.jobs[string(c.Original)], j.urgent = j, c.Urgent()
			if e.advance(ctx, v, c, j); j.noSpace && c.Compacts() {
				lacking = append(lacking, v.Path(c.Volume))
			}
		}
		e.lackingSpace.Store(&lacking)
		return nil
	})
	if err != nil && ctx.Err() == nil {
		e.log.Warn("cannot scan for chains to shorten", "error", err)
	}
	return len(e.jobs) > 0
}

// dropJobs ends the jobs whose copies are no longer wanted. Called with mu held.
func (e *Engine) dropJobs(copies []*fsm.Copy) {
	wanted := map[string]bool{}
	for _, c := range copies {
		wanted[string(c.Original)] = true
	}
	for original, j := range e.jobs {
		switch {
		case wanted[original]:
		case j.cancel != nil:
			j.cancel()
		default:
			delete(e.jobs, original)
		}
	}
}

// advance starts the next step of a copy if it is due. Called with mu held.
func (e *Engine) advance(ctx context.Context, v *fsm.View, c *fsm.Copy, j *job) {
	isFilled := c.File != 0 && j.filled == filled{c.File, v.Node(c.File).GetEpoch()} && v.Node(c.File).GetClean()
	if c.Compacts() && c.File != 0 {
		c.Bytes = j.dead.Load().LiveAfter(j.reached.Load())
	}
	var space error
	if !isFilled {
		space = e.leader.CheckCopySpace(v, c)
	}
	doubt := checkReplicas(v, c)
	j.noSpace = errors.Is(space, ErrNoSpace)
	cannotFinish := j.noSpace || doubt != nil
	switch abandon := c.Spoiled || c.File != 0 && cannotFinish; {
	case j.cancel != nil:
		if abandon {
			j.cancel()
		}
	case abandon:
		e.start(ctx, c, j, func(ctx context.Context) error { // it fails, so that the next attempt waits
			return cmp.Or(e.end(ctx, &fsmpb.EndCopy{File: c.File, Abort: true}), space, doubt, errSpoiled)
		})
	case time.Now().Before(j.again):
	case isFilled:
		if j.blocked = e.obstacle(v, c); j.blocked == nil {
			end := &fsmpb.EndCopy{File: c.File, Epoch: j.filled.epoch}
			e.start(ctx, c, j, func(ctx context.Context) error { return e.end(ctx, end) })
		}
	default:
		if j.blocked = cmp.Or(space, doubt); j.blocked == nil && (!j.urgent || c.Compacts()) {
			j.blocked = v.CheckFollowers(c) // the copy would take space until that client leaves
		}
		if j.blocked == nil && e.hasSlot(j) {
			e.start(ctx, c, j, func(ctx context.Context) error { return e.fill(ctx, c, j) })
		}
	}
}

var errUncompared = errors.New("waiting for the scrub that follows the upgrade")

// checkReplicas fails if a copy could keep the wrong version of a diverged block, and delete the
// other with the original (R22keep), or delete a stranded pack with it (ShardKeep). A chain that is
// about to become too long waits for no scrub.
func checkReplicas(v *fsm.View, c *fsm.Copy) error {
	mayWait := !c.Urgent() || c.Compacts()
	if mayWait && v.ScrubState().Uncompared {
		return errUncompared
	}
	if err := v.Packs().CheckCopy(c); err != nil {
		return err
	}
	return v.CheckUndiverged(c)
}

// obstacle returns why a filled copy must not replace its original yet.
func (e *Engine) obstacle(v *fsm.View, c *fsm.Copy) error {
	if v.WeakerThanOriginal(c) {
		return errDegraded
	}
	return v.CheckFollowers(c)
}

// hasSlot reports whether another copy may be filled now. Called with mu held.
func (e *Engine) hasSlot(j *job) bool {
	running, merges := 0, 0
	for _, other := range e.jobs {
		if other.cancel != nil {
			if running++; !other.urgent {
				merges++
			}
		}
	}
	return running < MaxRunning && (j.urgent || merges < maxMerges)
}

// start runs a step of a job in a goroutine. Called with mu held.
func (e *Engine) start(ctx context.Context, c *fsm.Copy, j *job, step func(context.Context) error) {
	ctx, j.cancel = context.WithCancel(ctx)
	e.work.Go(func() {
		err := step(ctx)
		e.mu.Lock()
		defer e.mu.Unlock()
		if err != nil && ctx.Err() == nil {
			if j.pause = retry.NextDelay(j.pause, firstRetry, lastRetry); errors.Is(err, ErrNoSpace) {
				j.pause = lastRetry
			}
			j.blocked, j.again = err, time.Now().Add(j.pause)
			e.log.Warn("cannot merge levels yet", "file", c.Volume, "levels", c.Levels, "retry", j.pause, "error", err)
		}
		j.cancel()
		j.cancel = nil
		e.Kick()
	})
}

// fill begins a copy unless it exists, and writes its data.
func (e *Engine) fill(ctx context.Context, c *fsm.Copy, j *job) error {
	dead, err := e.deadBlocks(ctx, c, j)
	if err != nil {
		return err
	}
	file := c.File
	if file == 0 {
		result, err := e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_BeginCopy{BeginCopy: &fsmpb.BeginCopy{Snapshot: c.Original, Base: c.Base}}})
		if err != nil {
			return err
		}
		f := result.(*fsm.File)
		file = f.ID
		e.log.Info("merging levels", "path", f.Path, "copy", file, "levels", c.Levels, "depth", c.Depth)
	}
	epoch, err := e.leader.FillCopy(ctx, file, dead, &j.reached)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	j.filled = filled{file, epoch}
	return nil
}

// end commits or abandons a copy.
func (e *Engine) end(ctx context.Context, c *fsmpb.EndCopy) error {
	id := uuid.New()
	c.Id = id[:]
	_, err := e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_EndCopy{EndCopy: c}})
	if err == nil {
		e.log.Info("merge of levels ended", "copy", c.File, "abandoned", c.Abort)
	}
	return err
}
