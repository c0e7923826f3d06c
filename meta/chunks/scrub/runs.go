package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/scrub/internal/compare"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/keyed"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

const (
	// maxRunning and maxFinished bound the runs in the metadata.
	maxRunning  = 16
	maxFinished = 32
	// chunksPerServer is how many chunks a server reads at once for each kind of run.
	chunksPerServer = 2
)

// errStopped: the run was canceled.
var errStopped = errors.New("the scrub is no longer running")

// RunLeader is what runs use of the leading metadata server.
type RunLeader interface {
	compare.Leader
	Settings() config.Settings
	Verify(context.Context) error
}

// Runs starts the runs that are due, and carries out all that the metadata lists as running.
type Runs struct {
	leader   RunLeader
	sessions *sessions.Registry
	log      *slog.Logger
	comparer *compare.Comparer
	guard    *Guard
	slots    map[scrubpb.Run_Kind]*keyed.Slots[uint32]
	changing chan struct{} // held from reading the state until its change is committed
	kicked   chan struct{}
	done     chan struct{}
	work     sync.WaitGroup
	walks    map[uint64]context.CancelFunc // by run; only Run uses it
}

// NewRuns returns runs that do nothing before Run. compared is called when the Guard may have
// changed its answer, and must not block.
func NewRuns(l RunLeader, p compare.Pauser, s *sessions.Registry, log *slog.Logger, compared func()) *Runs {
	r := &Runs{leader: l, sessions: s, log: log, comparer: compare.New(l, p, s, log), slots: map[scrubpb.Run_Kind]*keyed.Slots[uint32]{},
		changing: make(chan struct{}, 1), kicked: make(chan struct{}, 1), done: make(chan struct{}), walks: map[uint64]context.CancelFunc{}}
	for kind := range scrubpb.Run_Kind_name {
		r.slots[scrubpb.Run_Kind(kind)] = keyed.NewSlots[uint32](chunksPerServer)
	}
	r.guard = newGuard(r.comparer, log, compared)
	return r
}

// Guard returns the check that recovery makes before it overwrites or removes a replica.
func (r *Runs) Guard() *Guard { return r.guard }

// Done is closed when Run has returned and all its goroutines have ended.
func (r *Runs) Done() <-chan struct{} { return r.done }

// Run works until the context ends.
func (r *Runs) Run(ctx context.Context) {
	defer close(r.done)
	defer r.work.Wait()
	r.work.Go(func() { r.guard.run(ctx) })
	retry.Every(ctx.Done(), tick, r.kicked, func() {
		if state, err := r.change(ctx, r.schedule); err == nil {
			r.follow(ctx, state)
		}
	})
}

// change edits the state, and commits it if it has changed. Only the leader writes the state, so
// the lock suffices against lost updates.
func (r *Runs) change(ctx context.Context, edit func(*fsm.View, *scrubpb.State) error) (state *scrubpb.State, err error) {
	r.changing <- struct{}{}
	defer func() { <-r.changing }()
	var before *scrubpb.State
	err = r.leader.View(func(v *fsm.View) error {
		before, state = v.ScrubState(), v.ScrubState()
		return edit(v, state)
	})
	if err == nil && !proto.Equal(before, state) {
		_, err = r.leader.Propose(context.WithoutCancel(ctx), &fsmpb.Command{Command: &fsmpb.Command_SetScrubState{SetScrubState: state}})
	}
	return state, err
}

// follow gives each running run a goroutine, and stops those of the others.
func (r *Runs) follow(ctx context.Context, state *scrubpb.State) {
	for id, stop := range r.walks {
		if !state.Run(id).Running() {
			stop()
			delete(r.walks, id)
		}
	}
	for _, run := range state.Runs {
		if run.Running() && r.walks[run.Id] == nil {
			ctx, stop := context.WithCancel(ctx)
			r.walks[run.Id] = stop
			r.work.Go(func() { newWalk(r, run).complete(ctx) })
		}
	}
}

// schedule starts the automatic runs.
func (r *Runs) schedule(v *fsm.View, state *scrubpb.State) error {
	set := config.Parse(v.Config())
	upgrade, periodic := state.Newest(scrubpb.Run_UPGRADE, ""), state.Newest(scrubpb.Run_PERIODIC, "")
	switch {
	case state.Uncompared && !upgrade.Running():
		if !r.awaitsServer(v, set) {
			start(v, state, &scrubpb.Run{Kind: scrubpb.Run_UPGRADE})
		}
	case set.VerifyChunks == 0:
		cancel(periodic)
	case !periodic.Running() && isPeriodicDue(v, state, set):
		start(v, state, &scrubpb.Run{Kind: scrubpb.Run_PERIODIC})
	}
	return nil
}

// awaitsServer reports whether a server with replicas is down but expected back.
func (r *Runs) awaitsServer(v *fsm.View, set config.Settings) bool {
	return slices.ContainsFunc(v.Servers(), func(s *fsmpb.Server) bool {
		return !s.Dropped && v.Members(s.Id) > 0 && r.sessions.StateOf(s.Id, set.OfflineAfter) == metapb.Server_INACTIVE
	})
}

// start adds a run to the state, and drops the oldest finished one if there are too many.
func start(v *fsm.View, state *scrubpb.State, run *scrubpb.Run) {
	state.LastId++
	run.Id, run.Started = state.LastId, time.Now().Unix()
	for _, file := range run.Files {
		run.Total += v.CountsOf(file).Chunks
	}
	if len(run.Files) == 0 {
		run.Total, state.LastStarted = countChunks(v), run.Started
		if state.FirstStarted == 0 {
			state.FirstStarted = run.Started
		}
	}
	if len(state.Runs)-countRunning(state) >= maxFinished {
		oldest := slices.IndexFunc(state.Runs, func(r *scrubpb.Run) bool { return !r.Running() })
		state.Runs = slices.Delete(state.Runs, oldest, oldest+1)
	}
	state.Runs = append(state.Runs, run)
}

func cancel(run *scrubpb.Run) {
	if run.Running() {
		run.Finished, run.Canceled, run.Postponed = time.Now().Unix(), true, nil
	}
}

func countRunning(state *scrubpb.State) (n int) {
	for _, run := range state.Runs {
		if run.Running() {
			n++
		}
	}
	return n
}

func countChunks(v *fsm.View) uint64 {
	_, _, counts := v.Totals()
	return counts.Chunks
}
