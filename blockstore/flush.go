package blockstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/internal/retry"
	"pstorage/meta/rules"
)

// unverifiedPause is how long the client sends no flush to a server that could not flush because of
// an unverified or failed replica.
const unverifiedPause = 100 * time.Millisecond

// flusher makes written data durable (R9), in rounds. Flushes that arrive while a round is in
// progress share the next one. A round sends OpFlush to each server that has answered a write since
// its last flush. If a server fails to flush, it stays dirty. The round starts over when the repair
// goroutine has dropped the server or reached it again.
type flusher struct {
	v       *Volume
	mu      sync.Mutex
	next    []*block.Request
	round   []*block.Request
	running bool
	stalled bool          // the round waits for the repair goroutine
	began   int64         // when the round began
	latest  *volumeServer // the last server to answer
	err     error

	number uint64 // the round's number (flush_losses.go)
	base   uint64 // Client.ends when the round began
	since  uint64 // base of the last round that succeeded
	shaken bool   // a server has failed to flush, or is no member any more
	asking bool   // stalled because the metadata servers have to be asked about losses
	warned bool   // the round before reported a loss while flushes of this one were waiting, which cover it too

	calls   []call
	pending atomic.Int32
}

// add queues a flush.
func (f *flusher) add(b *batch, r *block.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next = append(f.next, r)
	if !f.running {
		f.begin(b)
	}
}

// begin starts rounds until one has to wait for a server, or no flush is left. mu is held.
func (f *flusher) begin(b *batch) {
	for f.running = len(f.next) > 0; f.running; f.running = len(f.next) > 0 {
		f.round, f.next = f.next, f.round[:0]
		f.base, f.began, f.latest = f.v.c.ends.Load(), b.now, nil
		f.number = f.v.losses.begun.Add(1)
		if f.send(b) || f.mustAsk() {
			return
		}
		f.complete(b)
	}
}

// mustAsk reports whether a server may have lost power with writes that the round covers. If so, it
// has the repair goroutine ask the metadata servers about losses (R9loss). The first round that a
// user waits for also covers writes from before this volume was opened. All servers have flushed.
// mu is held.
func (f *flusher) mustAsk() bool {
	first := !f.v.losses.confirmed.Load() && f.hasUser()
	if !first && !f.shaken && f.v.c.ends.Load() == f.since && f.v.losses.asks.Load() < f.number {
		return false
	}
	f.stalled, f.asking = true, true
	f.v.retryRepairs()
	return true
}

// send sends a flush to every dirty server, and reports whether there is one. mu is held.
func (f *flusher) send(b *batch) bool {
	servers := f.v.allServers()
	if cap(f.calls) < len(servers) {
		f.calls = make([]call, len(servers))
	}
	f.calls = f.calls[:0]
	for _, vs := range servers {
		if vs.dirty.Swap(false) && !f.v.opt.leftOut.Has(rules.R9) {
			f.calls = f.calls[:len(f.calls)+1]
			f.prepare(&f.calls[len(f.calls)-1], vs)
		}
	}
	f.pending.Store(int32(len(f.calls)))
	for i := range f.calls {
		b.add(f.calls[i].vs.link, &f.calls[i].Call)
	}
	return len(f.calls) > 0
}

func (f *flusher) prepare(c *call, vs *volumeServer) {
	c.Op, c.Chunk, c.Epoch = wire.OpFlush, chunk.ID{File: f.v.file}, f.v.epoch
	c.Done = f
	c.begin(vs, 0, true)
}

// CompleteCalls handles the servers' answers.
func (f *flusher) CompleteCalls(calls []*wire.Call) {
	now := f.v.c.now()
	for _, w := range calls {
		c := w.Owner.(*call)
		c.end()
		c.answered = now
	}
	if f.pending.Add(int32(-len(calls))) != 0 {
		return
	}
	b := f.v.newBatch()
	f.mu.Lock()
	f.latest = calls[len(calls)-1].Owner.(*call).vs
	if now-f.began > slowRequest {
		f.v.noteDelay(pointersTo(f.calls), f.began)
	}
	switch {
	case !f.checkAnswers():
		f.stalled, f.shaken = true, true
		f.v.retryRepairs()
	case !f.mustAsk():
		f.complete(b)
		f.begin(b)
	}
	f.mu.Unlock()
	f.v.finishBatch(b)
}

// checkAnswers marks every server dirty again that did not flush, and reports whether all did.
func (f *flusher) checkAnswers() (ok bool) {
	ok = true
	for i := range f.calls {
		c := &f.calls[i]
		if c.Err == nil && c.Status == wire.OK {
			c.vs.unverified.Store(false)
			continue
		}
		c.vs.dirty.Store(true)
		if c.passedUnverified() {
			if !c.vs.unverified.Load() {
				c.vs.verifiedAt.Store(f.v.losses.flushed.Load())
				c.vs.unverified.Store(true)
			}
			continue
		}
		ok = false
		if c.Err == nil {
			f.handleStatus(c)
		}
	}
	return ok
}

// handleStatus handles the answer of a server that could not flush. After a failed sync, all
// replicas of the file on that server count as failed (R8).
func (f *flusher) handleStatus(c *call) {
	switch c.Status {
	case wire.NotAdmitted, wire.SessionOver:
		c.vs.fenced.Store(false)
	case wire.Unverified: // flush again until the metadata servers have decided about the replica (R9unverified)
		c.vs.noFlushUntil.Store(f.v.c.now() + int64(unverifiedPause))
	case wire.StaleEpoch:
		if c.Aux0 > f.v.epoch {
			f.v.loseLease("a chunk server reports a newer lease holder")
			return
		}
		c.vs.fenced.Store(false)
	default:
		c.vs.markFailed(dropReason{"flush: " + c.Status.String(), c.Aux1})
		c.vs.noFlushUntil.Store(f.v.c.now() + int64(unverifiedPause)) // the server fails until it learns that the replica is dropped
	}
}

// complete ends the round, and with it its requests. mu is held.
func (f *flusher) complete(b *batch) {
	if b.now-f.began > slowRequest {
		f.logSlow(b)
	}
	if f.err == nil {
		f.err = f.succeed()
	} else {
		f.v.losses.failed(f.number)
		f.warned = false
	}
	for _, r := range f.round {
		if r.Err = f.err; r.Err != nil {
			f.v.metrics.failed(r)
		} else {
			f.v.metrics.flushes.Add(1)
			f.v.metrics.flushTime.Add(b.now - f.began)
			f.v.metrics.took(b.now - f.began)
		}
		b.done = append(b.done, r)
	}
	clear(f.round)
	f.round, f.err = f.round[:0], nil
}

// succeed ends a round in which all servers have flushed. If writes that it covers are lost, the
// round fails all the same.
func (f *flusher) succeed() error {
	f.since, f.shaken = f.base, false
	if f.hasUser() && !f.v.losses.confirmed.Load() {
		f.v.inheritLosses(f.number)
		f.v.losses.confirmed.Store(true)
	}
	lost, warned := f.v.losses.succeeded(f.number), f.warned
	f.warned = lost && len(f.next) > 0
	if lost && !f.hasUser() {
		f.v.losses.keep(f.number)
	}
	if lost || warned {
		return f.v.named(block.ErrLostWrites)
	}
	return nil
}

// waitsFor reports whether a stalled round needs a flush of this server.
func (f *flusher) waitsFor(vs *volumeServer) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stalled && !f.asking && vs.dirty.Load()
}

// resume continues a stalled round. It waits until each server that the round needs can be reached,
// or is no member of any chunk any more, and until the metadata servers have answered about losses,
// if they must be asked. If err is not nil, the round ends with it at once.
func (f *flusher) resume(err error) {
	f.mu.Lock()
	number, asking := f.number, f.asking
	waits := !f.stalled || err == nil && !asking && f.v.mustWait()
	f.mu.Unlock()
	if waits || err == nil && asking && !f.v.askLosses(false) {
		return
	}
	b := f.v.newBatch()
	f.mu.Lock()
	if f.stalled && f.number == number {
		f.stalled, f.asking = false, false
		if f.err = err; err != nil || asking || !f.send(b) && !f.mustAsk() {
			f.complete(b)
			f.begin(b)
		}
	}
	f.mu.Unlock()
	f.v.finishBatch(b)
}

// mustWait reports whether there is a dirty server that can neither be flushed nor be left out. A
// server that is no member of any chunk any more counts as clean, as its replicas are not used. So
// does an absent one whose chunks are all flushed. flusher.mu is held.
func (v *Volume) mustWait() bool {
	wait := false
	for _, vs := range v.allServers() {
		switch {
		case !vs.dirty.Swap(false): // cleared before isMember: a write to a new chunk there sets it again
		case !v.isMember(vs), vs.isAbsent() && len(v.unflushedOn(vs)) == 0:
			v.flusher.shaken = true
			vs.unverified.Store(false)
		default:
			vs.dirty.Store(true)
			wait = wait || !vs.link.is(linkUp) || !vs.fenced.Load() || vs.dropAll.Load() != nil || v.c.now() < vs.noFlushUntil.Load()
		}
	}
	return wait
}

// isMember reports whether the server has a replica of any chunk.
func (v *Volume) isMember(vs *volumeServer) (yes bool) {
	v.table.each(func(ch *chunkState) bool {
		ch.mu.Lock()
		yes = ch.has(vs) && !(ch.vanished && vs.dropped.Load()) // the leader can never replace such a member
		ch.mu.Unlock()
		return !yes
	})
	return yes
}

// flushVerified flushes until no replica is unverified. A user's flush does not wait for that, but
// a layer must not be frozen, nor the volume called clean, while blocks may be torn (R9early).
func (f *flusher) flushVerified(ctx context.Context) error {
	for {
		err := f.v.do(ctx, &block.Request{Op: block.Flush})
		unverified := slices.ContainsFunc(f.v.allServers(), func(vs *volumeServer) bool { return vs.unverified.Load() })
		if !unverified || exceptLoss(err) != nil {
			return err
		}
		if err := retry.Sleep(ctx, unverifiedPause); err != nil {
			return err
		}
	}
}

// passedUnverified reports whether a flush has succeeded although replicas are unverified.
func (c *call) passedUnverified() bool {
	return c.Op == wire.OpFlush && c.Err == nil && c.Status == wire.Unverified && c.Aux0 == wire.Flushed
}

// exceptLoss returns the error of a flush, unless that only reports lost writes.
func exceptLoss(err error) error {
	if errors.Is(err, block.ErrLostWrites) {
		return nil
	}
	return err
}

// hasUser reports whether a user waits for the round. mu is held.
func (f *flusher) hasUser() bool {
	return slices.ContainsFunc(f.round, func(r *block.Request) bool { return r.Flags&internal == 0 })
}
