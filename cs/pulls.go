package cs

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// DefaultPullStreams is how many rebuilds run at once, unless configured otherwise.
	DefaultPullStreams = 8
	// maxPulls bounds the rebuilds that run or wait.
	maxPulls = 8192
	// progressInterval is how often the server reports the progress of a long command.
	progressInterval = time.Second
)

// pulls manages the rebuilds (and clearings) of the attachment, and records the state of the
// replicas that are being rebuilt.
//
// A rebuild takes a slot to pull. When its data are here it takes a slot to sync, and only then
// releases the first. So the disk writes the data of some rebuilds while others pull, and rebuilds
// do not pull faster than the disk can write. Urgent rebuilds, for which a client waits, have slots
// of their own.
type pulls struct {
	slots  slots // to pull
	syncs  slots
	urgent slots // for urgent rebuilds, to pull and sync, and for clearings
	limit  limiter
	wg     sync.WaitGroup

	mu      sync.Mutex
	running map[chunk.ID]*pullRun
	// syncing has the replicas that were prepared as syncing since the process started. The value is
	// the version at which they were pulled completely, or 0.
	syncing map[chunk.ID]uint64
}

type pullRun struct {
	version uint64
	stop    context.CancelCauseFunc
	over    chan struct{}
}

func newPulls(streams int) *pulls {
	streams = cmp.Or(streams, DefaultPullStreams)
	return &pulls{slots: make(slots, streams), syncs: make(slots, (streams+1)/2), urgent: make(slots, streams),
		running: make(map[chunk.ID]*pullRun), syncing: make(map[chunk.ID]uint64)}
}

// prepared records that a replica was prepared: its data are not complete yet.
func (p *pulls) prepared(id chunk.ID) {
	p.cancel(id, 0)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncing[id] = 0
}

func (p *pulls) complete(id chunk.ID, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncing[id] = version
}

// forget records that the replica is not being rebuilt any more.
func (p *pulls) forget(id chunk.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.syncing, id)
}

// mayPromote reports whether a replica that is a member at this version may become in sync. The
// version may be higher than the one at which it was pulled, because other replicas were dropped
// since. If this replica had been dropped, and had missed writes, it would have been prepared again
// before it became a member again (R7prepare).
func (p *pulls) mayPromote(id chunk.ID, version uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	pulled, here := p.syncing[id]
	return !here || pulled != 0 && pulled <= version
}

// start runs do on a new goroutine, after cancelling the chunk's previous rebuild.
func (p *pulls) start(ctx context.Context, id chunk.ID, version uint64, do func(context.Context)) error {
	p.cancel(id, 0)
	ctx, stop := context.WithCancelCause(ctx)
	r := &pullRun{version: version, stop: stop, over: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.running) >= maxPulls {
		stop(nil)
		return errTooMany
	}
	p.running[id] = r
	p.wg.Go(func() {
		defer p.ended(id, r)
		do(ctx)
	})
	return nil
}

// slots is a semaphore: it has one element for each slot taken.
type slots chan struct{}

// take waits for a slot. The caller gives it back by calling release; further calls do nothing.
func (s slots) take(ctx context.Context) (release func(), err error) {
	select {
	case s <- struct{}{}:
		return sync.OnceFunc(func() { <-s }), nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (p *pulls) ended(id chunk.ID, r *pullRun) {
	r.stop(nil)
	p.mu.Lock()
	if p.running[id] == r {
		delete(p.running, id)
	}
	p.mu.Unlock()
	close(r.over)
}

// cancel cancels the chunk's rebuild, if it is of this version or version is 0, and waits until it
// has ended.
func (p *pulls) cancel(id chunk.ID, version uint64) {
	p.mu.Lock()
	r := p.running[id]
	p.mu.Unlock()
	if r == nil || version != 0 && r.version != version {
		return
	}
	r.stop(errCancelled)
	<-r.over
}

// end cancels all rebuilds and waits until they have ended.
func (p *pulls) end() {
	p.mu.Lock()
	for _, r := range p.running {
		r.stop(errCancelled)
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// startPull starts a rebuild. It sends the Result when that is done.
func (a *attachment) startPull(cmd uint64, m *metapb.Pull) {
	id, version := chunkOf(m.Chunk), m.Chunk.GetVersion()
	p := &puller{a: a, cmd: cmd, urgent: m.Urgent, id: id, version: version, blocks: m.Blocks, limit: &a.s.pulls.limit}
	a.s.pulls.limit.set(m.BytesPerSecond)
	err := a.s.pulls.start(a.ctx, id, version, func(ctx context.Context) {
		defer a.reportProgress(cmd, &p.done, &p.moved)()
		err := p.run(ctx, m)
		a.s.count.pulled.Add(p.moved.Load())
		if err != nil {
			a.s.count.pullsFailed.Add(1)
			a.fail(cmd, fmt.Errorf("cannot rebuild chunk %v from chunk server %d: %w", id, m.Source, err))
			return
		}
		a.s.count.pullsDone.Add(1)
		a.s.pulls.complete(id, version)
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: &metapb.Result{Id: cmd, MovedBytes: p.moved.Load()}}})
	})
	if err != nil {
		a.fail(cmd, err)
	}
}

// reportProgress reports the progress of a command from time to time, until the returned function
// is called: the metadata servers give up commands of which they hear nothing. Reports are dropped
// while the stream is slow.
func (a *attachment) reportProgress(cmd uint64, blocks, bytes *atomic.Uint64) (stop func()) {
	done := make(chan struct{})
	go retry.Every(done, progressInterval, nil, func() {
		select {
		case a.send <- &metapb.FromServer{Message: &metapb.FromServer_Progress{Progress: &metapb.Progress{
			Id: cmd, DoneBlocks: blocks.Load(), MovedBytes: bytes.Load()}}}:
		default:
		}
	})
	return func() { close(done) }
}
