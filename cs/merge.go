package cs

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/internal/fanout"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// mergeInterval is how often the server looks for layers to merge without being told: for merges
	// that failed before, and for replicas that were rebuilt.
	mergeInterval = 10 * time.Second
	// mergedInterval is how often a Merge command checks whether all replicas of its file are merged.
	mergedInterval = 200 * time.Millisecond
)

// merger merges the layers of deleted snapshots, in batches of replicas.
type merger struct {
	kick  chan struct{} // capacity 1: there may be layers to merge
	limit limiter
	moved atomic.Uint64 // bytes

	deferred atomic.Pointer[chunk.ID] // the replica that a scrub is verifying
}

// deferReplica starts no merge of a replica until resume is called. A merge ends a verification,
// which would never finish while snapshots are deleted frequently.
func (m *merger) deferReplica(id chunk.ID) (resume func()) {
	m.deferred.Store(&id)
	return func() {
		m.deferred.Store(nil)
		m.wanted()
	}
}

func (m *merger) init() { m.kick = make(chan struct{}, 1) }

func (m *merger) wanted() {
	retry.Wake(m.kick)
}

// merge merges layers until ctx ends. It works without commands, because the store records which
// layers are gone.
func (s *Server) merge(ctx context.Context) {
	pace := &mergePace{clients: s.throttle.clients, openFiles: s.chunkFiles}
	pass := func() {
		ready, _ := s.engine.Unmerged(0)
		for len(ready) > 0 && ctx.Err() == nil {
			n := min(len(ready), pace.begin())
			pace.end(ctx, s.mergeBatch(ctx, ready[:n]))
			ready = ready[n:]
		}
	}
	pass()
	retry.Every(ctx.Done(), mergeInterval, s.merger.kick, pass)
}

// mergeBatch merges several replicas at once, and returns how long the rate limits delayed that.
// Those that fail are tried again later.
func (s *Server) mergeBatch(ctx context.Context, ids []chunk.ID) time.Duration {
	waited, errs := make([]time.Duration, len(ids)), make([]error, len(ids))
	merge := func(i int) error {
		waited[i], errs[i] = s.mergeReplica(ctx, ids[i])
		return nil
	}
	_ = fanout.Run(len(ids), len(ids), merge)
	for i, id := range ids {
		if errors.Is(errs[i], storeapi.ErrNoSpace) && len(ids) > 1 { // each merge needs space before it frees more
			_ = merge(i)
		}
		if errs[i] != nil && ctx.Err() == nil {
			s.log.Warn("cannot merge the replica's layers yet", "chunk", id, "error", errs[i])
		}
	}
	return slices.Max(waited)
}

// mergeReplica merges the layers of one replica, and returns how long the rate limits delayed that.
func (s *Server) mergeReplica(ctx context.Context, id chunk.ID) (waited time.Duration, err error) {
	if deferred := s.merger.deferred.Load(); deferred != nil && *deferred == id {
		return 0, nil
	}
	defer s.throttle.work()()
	err = s.engine.Merge(id, func(n int) error {
		s.merger.moved.Add(uint64(n))
		defer func(began time.Time) { waited += time.Since(began) }(time.Now())
		return s.throttle.wait(ctx, n, wire.Light, &s.merger.limit)
	})
	if err == nil {
		s.count.merged.Add(1)
	}
	return waited, err
}

// markGone records that a layer is gone: merged into another, or discarded.
func (s *Server) markGone(file uint64, layer, into uint32, discard bool) error {
	if discard {
		return s.engine.MarkDiscarded(file, layer)
	}
	return s.engine.MarkGone(file, layer, into)
}

// startMerge records that a layer is gone. It sends the Result when no replica of the file here has
// anything left to merge.
func (a *attachment) startMerge(cmd uint64, m *metapb.Merge) {
	a.merges.Go(func() {
		var blocks atomic.Uint64
		defer a.reportProgress(cmd, &blocks, &a.s.merger.moved)()
		if err := a.s.markGone(m.File, m.Layer, m.Into, m.Discard); err != nil {
			a.fail(cmd, err)
			return
		}
		a.s.merger.limit.set(m.BytesPerSecond)
		a.s.merger.wanted()
		for {
			if ready, waiting := a.s.engine.Unmerged(m.File); len(ready)+waiting == 0 {
				a.result(cmd, []error{nil})
				return
			}
			if retry.Sleep(a.ctx, mergedInterval) != nil {
				return // the attachment has ended, and the command with it
			}
		}
	})
}
