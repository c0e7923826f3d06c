// Package snapshots takes snapshots of files, for the leading metadata server. It orders the
// holders of the files to hold their writes back, and commits one entry when all of them do so. The
// holders flush afterwards (R11).
//
// # DESIGN
//
// A request is in this leader's memory until it is decided: committed, refused by the state
// machine, or given up because a holder has not held its writes back within HoldTime. Each request
// has a random id of its own, so that a Hold that comes late counts for no other.
//
// Invariants:
//   - The engine proposes an entry only when each holder has sent Hold for this very request. After
//     that a holder admits no writes before it has an answer, or another client has the lease,
//     which the entry's epoch shows. So no write is in flight when the entry commits.
//   - An answer to Hold is definite: after "taken" the snapshot exists; after "not taken" this
//     request never takes it. A request that was not committed here is answered from the state
//     after a barrier in this term: entries that an earlier leader has proposed for the request are
//     applied by then, or are refused since they name another term. If no barrier is reached there
//     is no answer, and the holder asks again.
//   - A file is in one request at a time.
//   - Take returns when the holders have flushed all snapshots that it has taken (R11flush), so
//     that they can be read; or else none of them stays.
//
// The streams of orders also tell a holder which of its files to flatten. The engine reads that
// from the state each time it wakes a stream, and completely for a new stream. So it remembers
// nothing of it, and may repeat an order. And the streams ask a holder to close files that another
// client waits for.
//
// Goroutines: one for each request, which alone decides it, and then waits until the snapshots can
// be read; and those of gRPC's handlers. Lock: Engine.mu, for the requests and the streams. No
// goroutine waits, or reads the state, while it holds the lock.
package snapshots

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// HoldTime is how long a request waits for its holders to hold their writes back. Their users'
// writes wait meanwhile. If it fails, the holders are left alone for as long before the next
// request.
const HoldTime = 5 * time.Second

// Limits.
const (
	// MaxFiles is the most files of one request: a target may have 255 LUNs.
	MaxFiles    = 256
	maxRequests = 256 // under way
	maxStreams  = 8192
	// maxStreamsOf is the most streams of one client; a further one ends the oldest, which is likely
	// dead.
	maxStreamsOf = 4
	nonceSize    = 16
	// closedInterval is how often a request checks whether the holders that it waits for have left.
	closedInterval = 20 * time.Millisecond
)

// Errors of this package.
var (
	// ErrBusy: another request for one of the files is under way, or too many requests are.
	ErrBusy = reason.New(codes.Unavailable, "SNAPSHOT_BUSY", "another snapshot is being taken")
	// ErrGivenUp: a holder has not held its writes back in time.
	ErrGivenUp = reason.New(codes.Aborted, "SNAPSHOT_GIVEN_UP", "no snapshot was taken")
	// ErrChanged: a file has changed since the request began.
	ErrChanged = reason.New(codes.Unavailable, "SNAPSHOT_CHANGED", "the volumes were reopened concurrently")
	// ErrFlushing: the snapshots are taken, but not yet flushed. Take with the same ids waits for
	// that.
	ErrFlushing = reason.New(codes.Aborted, "SNAPSHOT_FLUSHING",
		"the snapshot was taken and will be listed when the volumes have been flushed to stable storage")
	// ErrLost: a snapshot was given up, since its data may have been lost before they were flushed.
	ErrLost = reason.New(codes.FailedPrecondition, "SNAPSHOT_LOST",
		"no snapshot was taken: a volume was reopened or lost unflushed writes before the snapshot reached stable storage; try again")
	// ErrEnded: this server does not lead any more.
	ErrEnded = errors.New("this metadata server is no longer the leader")
)

// NoHolderError: no client has these files open, so none can confirm that no write is in flight.
type NoHolderError struct{ Paths []string }

func (e *NoHolderError) Error() string {
	return fmt.Sprintf("not open: %s", strings.Join(e.Paths, ", "))
}

// State is what the engine uses of the leader.
type State interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	Barrier(ctx context.Context) error
	// LeaseOver tells whether no client that serves users may still rely on a lease on the file.
	LeaseOver(file uint64, n *fsmpb.Node) bool
}

// Engine takes snapshots as long as one leader leads.
type Engine struct {
	state   State
	alive   context.Context
	log     *slog.Logger
	metrics metrics
	work    sync.WaitGroup
	opens   openGate

	mu       sync.Mutex
	requests map[string]*request
	busy     map[uint64]bool      // files in requests
	rests    map[uint64]time.Time // files whose writers were held back in vain: until when they are left alone
	streams  map[string][]*stream
	wants    map[*want]bool
	count    int           // of streams
	flushed  chan struct{} // closed, and replaced, when a holder reports that snapshots are flushed
}

// New returns an engine that works until alive ends.
func New(alive context.Context, state State, log *slog.Logger) *Engine {
	return &Engine{state: state, alive: alive, log: log, metrics: newMetrics(), requests: map[string]*request{},
		busy: map[uint64]bool{}, rests: map[uint64]time.Time{}, streams: map[string][]*stream{}, wants: map[*want]bool{},
		flushed: make(chan struct{})}
}

// Wait returns when the engine's goroutines have ended; alive must have ended before.
func (e *Engine) Wait() { e.work.Wait() }

// request is a request under way. Fields without a remark are set before other goroutines see it.
type request struct {
	id      string
	command *fsmpb.TakeSnapshots // pending, of each file: Engine.mu, until the request is complete
	paths   []string
	late    bool         // holders may flush afterwards
	paused  func() error // not nil: it is called in place of taking snapshots

	// view, if not nil, reads the state as it is while the holders are still paused after their
	// snapshots were taken. They resume when it begins. viewed receives its result.
	view   func(*fsm.View) error
	viewed chan error

	held     []bool // by file; Engine.mu
	missing  int    // of them; Engine.mu
	complete chan struct{}

	decided chan struct{} // closed when the rest is set
	taken   *fsm.Taken    // nil: not taken, as far as is known
	err     error
}

// Take takes snapshots of all the files, or of none. A repeated call with the same ids returns the
// same snapshots.
func (e *Engine) Take(ctx context.Context, in *metapb.SnapshotRequest) (*fsm.Taken, error) {
	return e.TakeScheduled(ctx, in, 0)
}

// TakeScheduled is Take for schedules.
func (e *Engine) TakeScheduled(ctx context.Context, in *metapb.SnapshotRequest, kinds uint32) (*fsm.Taken, error) {
	return e.takeFor(ctx, in, purpose{scheduled: kinds})
}

// TakeImplicit is Take for the snapshot that creates a clone of a volume.
func (e *Engine) TakeImplicit(ctx context.Context, path string, id []byte, clone *fsmpb.CloneNode) error {
	_, err := e.takeFor(ctx, &metapb.SnapshotRequest{Paths: []string{path}, Ids: [][]byte{id}}, purpose{clone: clone})
	return err
}

// TakeTemporary takes a snapshot that is deleted as soon as it is flushed, and waits for that.
func (e *Engine) TakeTemporary(ctx context.Context, path string, id []byte) (*fsmpb.Snapshot, error) {
	taken, err := e.takeFor(ctx, &metapb.SnapshotRequest{Paths: []string{path}, Ids: [][]byte{id}}, purpose{temporary: true})
	if errors.Is(err, ErrFlushing) {
		err = e.awaitFlushedLong(ctx, taken)
	}
	if err != nil {
		return nil, err
	}
	return taken.Snapshots[0], nil
}

// purpose is what a snapshot is taken for, if no user has requested it.
type purpose struct {
	scheduled uint32 // the parts of the schedule
	clone     *fsmpb.CloneNode
	temporary bool
}

func (e *Engine) takeFor(ctx context.Context, in *metapb.SnapshotRequest, p purpose) (*fsm.Taken, error) {
	if len(in.Paths) == 0 || len(in.Paths) > MaxFiles || len(in.Ids) != len(in.Paths) {
		return nil, fmt.Errorf("%d files and %d IDs; expected 1 to %d of each: %w", len(in.Paths), len(in.Ids), MaxFiles, fsm.ErrInvalid)
	}
	c, taken, late, err := e.plan(in, p)
	if err != nil {
		return nil, err
	}
	if taken == nil {
		if taken, err = e.take(ctx, c, in.Paths, late); err != nil {
			return nil, err
		}
	}
	return taken, e.awaitFlushed(ctx, taken)
}

func (e *Engine) take(ctx context.Context, c *fsmpb.TakeSnapshots, paths []string, late bool) (*fsm.Taken, error) {
	r, err := e.begin(&request{command: c, paths: paths, late: late})
	if err != nil {
		return nil, err
	}
	select {
	case <-r.decided:
		return r.taken, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// plan makes the command from the files' present holders and layers, or returns snapshots that were
// taken by an earlier call.
func (e *Engine) plan(in *metapb.SnapshotRequest, p purpose) (c *fsmpb.TakeSnapshots, taken *fsm.Taken, late bool, err error) {
	c = &fsmpb.TakeSnapshots{}
	err = e.state.View(func(v *fsm.View) error {
		var free []string
		if len(in.Origin) > 0 && len(in.Paths) > 1 {
			return fmt.Errorf("an origin cannot be specified for %d files: %w", len(in.Paths), fsm.ErrInvalid)
		}
		if err := v.License().AllowSnapshots(); err != nil && len(in.Origin) == 0 && !p.temporary {
			return err
		}
		late = len(in.Origin) == 0 // a snapshot that ends an import can be read at once: the importer has flushed
		for i, path := range in.Paths {
			f, err := v.Lookup(path)
			if err != nil {
				return err
			}
			if f.Node.Directory {
				return fmt.Errorf("%s is a directory: %w", f.Path, fsm.ErrInvalid)
			}
			if e.state.LeaseOver(f.ID, f.Node) {
				free = append(free, f.Path)
			}
			c.Files = append(c.Files, &fsmpb.TakeSnapshot{File: f.ID, Epoch: f.Node.Epoch, Client: f.Node.Holder.GetId(), Snapshot: &fsmpb.Snapshot{
				Id: in.Ids[i], Layer: f.Node.Layers[len(f.Node.Layers)-1], Name: in.Name, Description: in.Description, Protected: in.Protected,
				Created: time.Now().Unix(), Origin: in.Origin, Scheduled: p.scheduled, Implicit: p.clone != nil || p.temporary, Clone: p.clone,
				Labels: in.Labels, LabelsDigest: fsm.LabelsDigest(in.Labels), Contents: newContentsID(in), OriginUuid: originUUID(in)}})
		}
		v.MarkGroup(c)
		if taken, err = v.CheckSnapshots(c); err != nil {
			if taken = v.Broken(c); taken != nil { // the rest of them is to go too
				return nil
			}
		}
		if taken == nil && len(free) > 0 && (err == nil || errors.Is(err, fsm.ErrNotHolder) || errors.Is(err, fsm.ErrNotReconciled)) {
			return &NoHolderError{free}
		}
		if taken != nil {
			return checkRepeat(in, taken)
		}
		return err
	})
	return c, taken, late, err
}

// newContentsID returns a random ID if the snapshot's own may have stood for other data before.
func newContentsID(in *metapb.SnapshotRequest) []byte {
	if !in.ChosenIds {
		return nil
	}
	return new(uuid.New())[:]
}

// originUUID returns the UUID of an imported snapshot's original, if the request has one.
func originUUID(in *metapb.SnapshotRequest) []byte {
	if len(in.Origin) == 0 || len(in.OriginUuid) != fsm.SnapshotIDSize {
		return nil
	}
	return in.OriginUuid
}

// checkRepeat fails if the snapshots with a request's IDs were taken by a different request.
func checkRepeat(in *metapb.SnapshotRequest, taken *fsm.Taken) error {
	for i, s := range taken.Snapshots {
		if s.Name != in.Name || s.Description != in.Description || s.LabelsDigest != fsm.LabelsDigest(in.Labels) {
			return fmt.Errorf("the UUID %w: it belongs to snapshot %s@%s, which was created with different arguments",
				fsm.ErrExists, taken.Files[i].Path[1:], fsm.SnapshotLabel(s))
		}
	}
	return nil
}

// begin starts a request and sends its orders, or joins a request under way for the same ids.
func (e *Engine) begin(r *request) (*request, error) {
	c := r.command
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.alive.Err() != nil {
		return nil, ErrEnded
	}
	for _, other := range e.requests {
		if sameIDs(other.command, c) {
			return other, nil
		}
	}
	for i, f := range c.Files {
		if e.busy[f.File] || time.Now().Before(e.rests[f.File]) {
			return nil, fmt.Errorf("%s: %w", r.paths[i], ErrBusy)
		}
	}
	if len(e.requests) >= maxRequests {
		return nil, fmt.Errorf("%d requests: %w", len(e.requests), ErrBusy)
	}
	r.id, r.held, r.missing = string(c.Files[0].Snapshot.Id)+nonce(), make([]bool, len(c.Files)), len(c.Files)
	r.complete, r.decided = make(chan struct{}), make(chan struct{})
	e.requests[r.id] = r
	for _, f := range c.Files {
		e.busy[f.File] = true
	}
	e.work.Go(func() { e.run(r) })
	e.wake(r)
	return r, nil
}

func nonce() string {
	b := make([]byte, nonceSize)
	_, _ = rand.Read(b) // it never fails
	return string(b)
}

func sameIDs(a, b *fsmpb.TakeSnapshots) bool {
	return slices.EqualFunc(a.Files, b.Files, func(x, y *fsmpb.TakeSnapshot) bool {
		return x.File == y.File && string(x.Snapshot.Id) == string(y.Snapshot.Id)
	})
}

// markHeld notes that no write to a file is in flight. The caller holds Engine.mu.
func (r *request) markHeld(i int) {
	if r.held[i] {
		return
	}
	r.held[i] = true
	if r.missing--; r.missing == 0 {
		close(r.complete)
	}
}

// run decides a request.
func (e *Engine) run(r *request) {
	switch r.err = e.awaitHolders(r); {
	case r.err != nil:
	case r.paused != nil:
		r.err = r.paused()
	default:
		out, err := e.state.Propose(e.alive, &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: r.command}})
		if r.err = changed(err); err == nil {
			r.taken = out.(*fsm.Taken)
		}
	}
	if r.paused == nil {
		e.note(r)
	}
	end := sync.OnceFunc(func() { e.end(r) })
	if r.view != nil && r.taken != nil {
		r.viewed <- e.state.View(func(v *fsm.View) error { end(); return r.view(v) })
	}
	end()
	if r.taken != nil && len(r.taken.Snapshots) > 1 { // the caller may have stopped waiting; but if one of them is given up, all must be
		for errors.Is(e.awaitFlushed(e.alive, r.taken), ErrFlushing) {
		}
	}
}

// awaitHolders returns nil when no write to any file of a request is in flight.
func (e *Engine) awaitHolders(r *request) error {
	late := time.NewTimer(HoldTime)
	defer late.Stop()
	for complete := false; ; {
		var check <-chan time.Time
		if r.paused == nil {
			if err := e.noticeClosed(r); err != nil {
				return err
			}
			check = time.After(closedInterval)
		}
		if complete {
			return nil
		}
		select {
		case <-r.complete:
			complete = true
		case <-check:
		case <-late.C:
			return e.late(r)
		case <-e.alive.Done():
			return ErrEnded
		}
	}
}

// end lets the holders of a decided request resume.
func (e *Engine) end(r *request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.requests, r.id)
	for _, f := range r.command.Files {
		delete(e.busy, f.File)
		delete(e.rests, f.File)
		if errors.Is(r.err, ErrGivenUp) {
			e.rests[f.File] = time.Now().Add(HoldTime)
		}
	}
	close(r.decided)
}

// note logs the outcome of a request.
func (e *Engine) note(r *request) {
	if r.view != nil && errors.Is(changedOrDeleted(r.err), ErrChanged) { // the capture tries again
		return
	}
	if r.err != nil {
		e.metrics.failed.Inc()
		e.log.Warn("snapshot failed", "files", r.paths, "error", r.err)
		return
	}
	e.metrics.taken.Add(float64(len(r.paths)))
	e.log.Info("snapshots taken", "files", r.paths)
}

// changed tells whether a refused request may be repeated at once, for example because a file has
// another holder by now.
func changed(err error) error {
	for _, e := range []error{fsm.ErrNotHolder, fsm.ErrNotReconciled, fsm.ErrConflict} {
		if errors.Is(err, e) {
			return fmt.Errorf("%w: %v", ErrChanged, err)
		}
	}
	return err
}

// late names the holders that have not held their writes back.
func (e *Engine) late(r *request) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var paths []string
	for i, held := range r.held {
		if !held {
			paths = append(paths, r.paths[i])
		}
	}
	return fmt.Errorf("%w: clients did not pause writes within %v on %s", ErrGivenUp, HoldTime, strings.Join(paths, ", "))
}
