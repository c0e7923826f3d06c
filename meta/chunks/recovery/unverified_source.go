package recovery

import (
	"context"
	"errors"
	"slices"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// newSource is a replica that becomes its chunk's source.
type newSource struct {
	resolution
	key      fsm.ChunkKey
	version  uint64   // the chunk's
	behindAt []string // the addresses of behind
	outdated bool     // the source may lack flushed writes, and the level can record that
	noted    bool     // an earlier pass has committed the loss
	awaited  bool     // a client waits for it
	present  int      // how many members are up
	cleared  bool     // or it has passed its trial
	staying  []uint32 // those of the others that catch up afterwards (R6keep)

	// judged has the sessions of the source and then the helpers. The choice holds only while they
	// last, because a server that restarts may have lost more.
	judged []*sessions.Session
}

// atVersion is the version that the source gets: the next one, so that it serves no client before
// the chunk table has followed. A chunk with one replica needs no such entry, and
// keeps its version.
func (a *newSource) atVersion() uint64 {
	if len(a.others) == 0 && !a.isTrial() {
		return a.version
	}
	return a.version + 1
}

// clear orders servers to clear the sources, and then commits their versions, in batches. Losses
// are committed before.
func (e *Engine) clear(ctx context.Context, all []newSource) {
	sources := e.noteLosses(ctx, all)
	if len(sources) == 0 {
		return
	}
	e.log.Info("all replicas are unverified; choosing sources", "chunks", len(sources))
	e.allowFlushes(ctx, slices.DeleteFunc(slices.Clone(sources), func(a newSource) bool { return a.isTrial() }))
	results := make(chan *newSource, len(sources))
	watching, stopWatching := context.WithCancel(ctx)
	for i, valid := range e.whileJudged(watching, sources) {
		e.work.Go(func() {
			a := &sources[i]
			a.cleared = e.clearOne(ctx, valid, a)
			results <- a
		})
	}
	e.work.Go(func() {
		defer stopWatching()
		for left := len(sources); left > 0; {
			batch := drain(results)
			left -= len(batch)
			e.commitSources(ctx, batch)
			e.endClearing(batch)
		}
		e.endBatch(sources)
	})
}

// whileJudged returns a context for each source, which ends with any of its sessions. The chunk
// then leaves the queue and is judged again, so that flushes may pass the restarted server too.
func (e *Engine) whileJudged(ctx context.Context, sources []newSource) (valid []context.Context) {
	dependents := map[*sessions.Session][]context.CancelFunc{}
	for _, a := range sources {
		one, cancel := context.WithCancel(ctx)
		valid = append(valid, one)
		dependents[a.judged[0]] = append(dependents[a.judged[0]], cancel)
		for _, helper := range a.judged[1:] {
			dependents[helper] = append(dependents[helper], cancel)
		}
	}
	for s, cancels := range dependents {
		e.work.Go(func() {
			select {
			case <-s.Done():
				for _, cancel := range cancels {
					cancel()
				}
			case <-ctx.Done():
			}
		})
	}
	return valid
}

// endClearing lets recovery continue with these chunks if clients wait for them. The others wait
// for their batch, because rebuilds would slow the clearing.
func (e *Engine) endClearing(some []*newSource) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range some {
		if e.clearing[a.key] = false; a.awaited && a.cleared {
			e.Kick()
		}
	}
}

// endBatch releases the chunks that no later batch is clearing.
func (e *Engine) endBatch(sources []newSource) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range sources {
		if !e.clearing[a.key] {
			delete(e.clearing, a.key)
		}
	}
	e.Kick()
}

// noteLosses commits which chunks have lost unflushed writes. It does so before the source answers
// a flush, so that a holder that asks for losses after the answer learns of them (R9loss). It
// returns the sources that may be cleared.
func (e *Engine) noteLosses(ctx context.Context, all []newSource) (sources []newSource) {
	noted := map[fsm.ChunkKey]uint64{} // the next versions
	for part := range slices.Chunk(all, maxEntry) {
		var marks changes
		for _, a := range part {
			if a.lost && !a.noted {
				marks.add(a.key, &fsmpb.Change{Version: a.version, Lost: true, Outdated: a.outdated})
			}
		}
		if marks.count == 0 {
			continue
		}
		outcomes, err := e.leader.Alter(ctx, marks.order)
		if err != nil {
			e.log.Warn("recovery", "step", "record losses", "error", err)
		}
		e.metrics.lost.Add(float64(succeeded(outcomes)))
		for _, o := range outcomes {
			if o.Err == nil {
				noted[o.Key] = o.Chunk.Version
			}
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range all {
		if version, ok := noted[a.key]; ok {
			a.version = version
			if a.atVersion() != version { // nothing can be written, and so lost, at this version
				e.waits[a.key] = version
			}
		} else if a.lost && !a.noted {
			delete(e.clearing, a.key)
			continue
		}
		sources = append(sources, a)
	}
	return sources
}

// drain waits for one result, and takes all others that are there by then.
func drain[T any](results <-chan T) []T {
	batch := []T{<-results}
	for {
		select {
		case r := <-results:
			batch = append(batch, r)
		default:
			return batch
		}
	}
}

// clearOne clears a source, and reports whether it did. A source that reports a failure of its
// own is not asked again in this session. One that could not reach another replica is asked again
// soon.
func (e *Engine) clearOne(ctx, valid context.Context, a *newSource) bool {
	release, awaited, err := e.takeSlot(valid, a.key, slot{kind: clearSlot, server: a.source, urgent: true}, clearStreams)
	if err != nil {
		return false
	}
	defer release()
	a.awaited = awaited
	var addresses []string
	for _, s := range a.judged {
		if e.sessions.Get(s.ID) != s { // a missing helper may have the only good copy of a block (R6other)
			return false
		}
		addresses = append(addresses, s.Address)
	}
	if a.atVersion() == a.version { // it may take writes from now on, even if its reply is lost
		e.mu.Lock()
		delete(e.waits, a.key)
		e.mu.Unlock()
	}
	s, helpers := a.judged[0], addresses[1:]
	r, err := e.orderClear(ctx, s, a, helpers, true)
	if err == nil && a.isTrial() {
		return e.endTrial(a, r.GetLeft() == 0)
	}
	if err == nil && r.GetLeft() > 0 { // the record comes first, because the new checksum hides the doubt
		if err = e.leader.RecordTornBlocks(ctx, a.key); err != nil {
			return false
		}
		r, err = e.orderClear(ctx, s, a, helpers, false)
		e.recordKept(ctx, a.key, r.GetExamined().GetKept())
	}
	var refused *sessions.CommandError
	switch {
	case r.GetSourceFailed():
		e.log.Warn("unverified replica is waiting for other replicas", "server", a.source,
			"others", a.others, "file", a.key.File, "chunk", a.key.Index, "error", err)
		if a.lost {
			e.mu.Lock()
			e.waits[a.key] = a.version
			e.mu.Unlock()
		}
		retry.Wait(ctx.Done(), tick)
		return false
	case errors.As(err, &refused):
		e.log.Warn("unverified replica is not usable as the source", "server", a.source, "file", a.key.File, "chunk", a.key.Index, "error", err)
		switch {
		case a.lastResort:
			s.Unusable(a.key)
		case a.last:
			s.SetHealth(a.key, sessions.Missing)
		default:
			s.SetHealth(a.key, sessions.Unreadable) // it is asked again if no other replica can be the source
		}
		return false
	case err != nil:
		return false
	}
	if r.GetExamined().GetCorruptBlocks() > 0 || s.Damaged.Has(a.key) { // no member can catch up with it
		a.staying = nil
	}
	s.Cleared(a.key)
	e.unproven.remove(a.key)
	e.metrics.cleared.Inc()
	return true
}

// recordKept commits which blocks a source has kept, so that their warning can end by itself.
// After a failure, it lasts until it is acknowledged.
func (e *Engine) recordKept(ctx context.Context, k fsm.ChunkKey, blocks []*scrubpb.KeptBlock) {
	if len(blocks) > 0 {
		kept := &scrubpb.KeptBlocks{Chunk: &scrubpb.Chunk{File: k.File, Index: k.Index}, Blocks: blocks}
		_, _ = e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: &scrubpb.LossChange{Kept: kept}}})
	}
}

func (e *Engine) orderClear(ctx context.Context, s *sessions.Session, a *newSource, helpers []string, provenOnly bool) (*metapb.Result, error) {
	c := &metapb.ClearUnverified{Chunk: &metapb.ChunkAt{File: a.key.File, Index: a.key.Index, Version: a.atVersion()},
		Others: helpers, Behind: a.behindAt, Last: a.last, LastResort: a.lastResort, ProvenOnly: provenOnly, Awaited: a.awaited,
		Trial: a.isTrial()}
	if err := e.leader.View(func(v *fsm.View) error {
		c.Unflushed, c.Flushed = v.Unflushed(a.key.File), flushedLayer(v, a.key.File)
		return nil
	}); err != nil {
		return nil, err
	}
	return s.Do(ctx, &metapb.Command{Command: &metapb.Command_ClearUnverified{ClearUnverified: c}}, clearStall)
}

// flushedLayer returns the layer of a file's last readable snapshot, or 0. It and all layers below
// it are durable on every member.
func flushedLayer(v *fsm.View, file uint64) (layer uint32) {
	for _, s := range v.Snapshots(file) {
		if s.File == file {
			layer = max(layer, s.Layer)
		}
	}
	return layer
}

// commitSources commits the version of each source, without the members that cannot catch up with
// it. After a trial, only the absent ones leave, unless one has returned.
func (e *Engine) commitSources(ctx context.Context, batch []*newSource) {
	var drops changes
	stillUnverified := map[fsm.ChunkKey]bool{}
	for _, a := range batch {
		returned := slices.ContainsFunc(a.absent, func(server uint32) bool { return e.sessions.Get(server) != nil })
		if !a.cleared || returned || a.atVersion() == a.version {
			continue
		}
		leaving := slices.Concat(without(a.others, a.staying), a.absent)
		drops.add(a.key, &fsmpb.Change{Version: a.version, Drop: leaving, Renew: len(leaving) == 0})
		stillUnverified[a.key] = a.isTrial() || len(a.staying) > 0
	}
	if drops.count == 0 {
		return
	}
	outcomes, err := e.leader.Alter(ctx, drops.order)
	if err != nil {
		e.log.Warn("recovery", "step", "commit sources", "error", err)
		return
	}
	e.sessions.Publish(outcomes)
	e.keepNotedLosses(slices.DeleteFunc(outcomes, func(o fsm.Outcome) bool { return !stillUnverified[o.Key] }))
}
