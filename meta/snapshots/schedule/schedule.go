// Package schedule takes the snapshots that are due by files' schedules, and deletes those beyond
// the number to keep.
//
// # DESIGN
//
// Invariant: every snapshot is taken by the rules of R11. If a client has the file open, it holds
// its writes back as for any snapshot. If none has, recovery's client first takes the file over: it
// fences the file with an epoch of its own, makes the replicas equal, flushes, and closes the file
// clean. The entry that takes the snapshot names that epoch, and is refused if any client has
// opened the file since. So no earlier holder can still write, every acknowledged write is durable,
// and there is no later holder.
//
// A file that no client has opened since such a snapshot has not changed. It gets another one only
// for a period that this one does not count toward, since retention would otherwise lose its state.
//
// All data are in the state: each snapshot records the part of the schedule that it was taken for,
// so a new leader goes on where the last one was. If a snapshot was missed, because there was no
// leader or the file could not be held, the engine takes it later, once, within its period.
//
// Some files cannot be held or taken over for a long time, since the host that had them open has
// died. The engine tries them again after all others.
//
// Goroutines: Run, and one for each file under way. Lock: Engine.mu, for the list of these; no
// other function is called under it.
package schedule

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

const (
	// tick is how often the engine looks for schedules that are due.
	tick = 20 * time.Second
	// maxJobs is how many files are under way at once.
	maxJobs = 8
	// limit is how long the work on one file may take; retryInterval, the pause after a failure.
	limit         = 2 * time.Minute
	retryInterval = time.Minute
	description   = "taken by schedule"
)

// errChanged: the file has changed since the engine looked at it.
var errChanged = errors.New("the file was opened concurrently")

// Leader is what the engine uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	// TakeScheduled takes a snapshot of a file that a client has open.
	TakeScheduled(ctx context.Context, in *metapb.SnapshotRequest, kinds uint32) error
	// ExpireSnapshot deletes a snapshot.
	ExpireSnapshot(ctx context.Context, id []byte) error
	// TakesOver tells whether TakeOver works. TakeOver opens a file, unless it has changed since it
	// was read, fences and reconciles it, and closes it.
	TakesOver() bool
	TakeOver(ctx context.Context, f *fsm.File) error
	// Report has the cluster's log of events say something.
	Report(events.Event)
}

// Engine takes scheduled snapshots for one leader.
type Engine struct {
	leader Leader
	log    *slog.Logger
	done   chan struct{}
	work   sync.WaitGroup
	slots  chan struct{} // has an element for each file under way

	mu    sync.Mutex
	busy  map[uint64]bool
	again map[uint64]time.Time // files that have failed: not before that time
}

// job is the work on one file.
type job struct {
	file    *fsm.File
	kinds   uint32 // kinds of the schedule that are due
	expired [][]byte
	taken   []*fsmpb.Snapshot
}

// New returns an engine that does nothing before Run.
func New(l Leader, log *slog.Logger) *Engine {
	return &Engine{leader: l, log: log, done: make(chan struct{}), slots: make(chan struct{}, maxJobs), busy: map[uint64]bool{}, again: map[uint64]time.Time{}}
}

// Done is closed when Run has returned and all its goroutines have ended.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	defer e.work.Wait()
	retry.Every(ctx.Done(), tick, nil, func() { e.pass(ctx) })
}

// pass begins due jobs, as many as there are slots.
func (e *Engine) pass(ctx context.Context) {
	jobs, err := e.jobs()
	if err != nil {
		e.log.Error("cannot read snapshot schedules", "error", err)
		return
	}
	late := time.NewTimer(tick)
	defer late.Stop()
	for _, j := range e.ready(jobs) {
		select {
		case e.slots <- struct{}{}:
			e.take(j.file.ID)
			e.work.Go(func() {
				e.run(ctx, j)
				<-e.slots
			})
		case <-late.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// jobs finds the files with snapshots to take or to delete.
func (e *Engine) jobs() (list []*job, err error) {
	err = e.leader.View(func(v *fsm.View) error {
		var failed error
		v.Each(fsm.Scheduled, func(id uint64, n *fsmpb.Node) bool {
			if n.ReplacedBy != 0 || n.Incoming != nil || v.ClosedByMirror(n) {
				return true
			}
			all, taken := v.Snapshots(id), v.TakenSnapshots(id)
			j := &job{kinds: due(n.Schedule, taken, time.Now()), expired: expired(n.Schedule, all), taken: taken}
			if j.kinds&^unchangedKinds(id, n, all) == 0 {
				j.kinds = 0
			}
			j.expired = slices.DeleteFunc(j.expired, func(id []byte) bool {
				s, err := v.Snapshot(id)
				return err != nil || len(v.Clones(s)) > 0 // its deletion would be refused
			})
			if fsm.ReviewOf(v).Pending() {
				j.expired = nil
			}
			if j.kinds != 0 || len(j.expired) > 0 {
				j.file, failed = v.File(id)
				list = append(list, j)
			}
			return failed == nil
		})
		return failed
	})
	return list, err
}

// unchangedKinds returns the kinds of the newest scheduled snapshot, if no client has opened the
// file since. The snapshots of backups and mirrors do not count, because they are soon deleted.
func unchangedKinds(file uint64, n *fsmpb.Node, all []*fsmpb.Snapshot) uint32 {
	for _, s := range slices.Backward(all) {
		if s.Scheduled == 0 {
			continue
		}
		if s.File != file || s.IdleEpoch == 0 || s.IdleEpoch != n.Epoch || s.Size != n.Size {
			break
		}
		return s.Scheduled
	}
	return 0
}

// ready leaves out files that are under way or have to wait after a failure. Files that failed last
// time come last.
func (e *Engine) ready(jobs []*job) (list []*job) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var failed []*job
	for _, j := range jobs {
		again, is := e.again[j.file.ID]
		switch {
		case e.busy[j.file.ID] || time.Now().Before(again):
		case is:
			failed = append(failed, j)
		default:
			list = append(list, j)
		}
	}
	return append(list, failed...)
}

// take marks a file as under way.
func (e *Engine) take(file uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.again, file)
	e.busy[file] = true
}

func (e *Engine) run(ctx context.Context, j *job) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var err error
	if j.kinds != 0 {
		err = e.snapshot(ctx, j)
	}
	for _, id := range j.expired {
		err = errors.Join(err, e.leader.ExpireSnapshot(ctx, id))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.busy, j.file.ID)
	if err != nil && ctx.Err() == nil {
		e.log.Warn("scheduled snapshot failed; retrying", "path", j.file.Path, "error", err)
		e.leader.Report(events.Event{Code: "snapshot-failed", Objects: []string{strings.TrimPrefix(j.file.Path, "/")},
			What: "a scheduled snapshot failed and will be retried: " + err.Error()})
	}
	if err != nil {
		e.again[j.file.ID] = time.Now().Add(retryInterval)
	}
}

// snapshot takes one.
func (e *Engine) snapshot(ctx context.Context, j *job) error {
	id, name := uuid.New(), freeName(j.taken, time.Now())
	err := e.named(ctx, j, id[:], name)
	if err == nil {
		e.log.Info("scheduled snapshot taken", "path", j.file.Path, "name", name, "id", id.String())
	}
	return err
}

func (e *Engine) named(ctx context.Context, j *job, id []byte, name string) error {
	f := j.file
	if f.Node.Holder == nil && f.Node.Clean {
		return e.idle(ctx, j, id, name)
	}
	return e.leader.TakeScheduled(ctx, &metapb.SnapshotRequest{Paths: []string{f.Path}, Ids: [][]byte{id}, Name: name, Description: description}, j.kinds)
}

// idle takes a snapshot of a file that no client has open.
func (e *Engine) idle(ctx context.Context, j *job, id []byte, name string) error {
	f := j.file
	epoch := f.Node.Epoch
	if epoch != 0 { // 0: no client ever had it open
		if !e.leader.TakesOver() || f.Counts.Syncing > 0 { // to take the file over would end rebuilds
			return nil
		}
		if err := e.leader.TakeOver(ctx, f); err != nil {
			return err
		}
		epoch++
	}
	c := &fsmpb.TakeSnapshot{File: f.ID, Epoch: epoch, Idle: true, Snapshot: &fsmpb.Snapshot{Id: id, Layer: f.Node.Layers[len(f.Node.Layers)-1], Name: name,
		Description: description, Created: time.Now().Unix(), Scheduled: j.kinds}}
	_, err := e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{c}}}})
	if errors.Is(err, fsm.ErrConflict) {
		err = errors.Join(errChanged, err)
	}
	return err
}
