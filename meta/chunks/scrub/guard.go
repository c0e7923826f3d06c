package scrub

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/scrub/internal/compare"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/keyed"
	"pstorage/meta/scrubpb"
)

const (
	// maxGuarded is how many chunks wait for their comparison at a time.
	maxGuarded = 256
	// maxRemembered bounds the chunks that the Guard knows as compared.
	maxRemembered = 100_000
	// guardAttempts is how often a comparison may fail before a resync continues without it. Missing
	// replicas are the greater risk. Packing and the removal of a member have checks of their own.
	guardAttempts = 3
	guardPause    = 500 * time.Millisecond
)

// Guard keeps recovery from destroying a version of a diverged block before it is saved (R22keep).
// After an upgrade, it compares the chunks that recovery needs ahead of their turn. Resyncs
// would otherwise copy one stale replica over all the others.
type Guard struct {
	comparer *compare.Comparer
	log      *slog.Logger
	changed  func()
	servers  *keyed.Slots[uint32]
	queue    chan fsm.ChunkKey

	mu       sync.Mutex
	waiting  map[fsm.ChunkKey]bool
	compared map[fsm.ChunkKey]bool
}

func newGuard(c *compare.Comparer, log *slog.Logger, changed func()) *Guard {
	return &Guard{comparer: c, log: log, changed: changed, servers: keyed.NewSlots[uint32](chunksPerServer),
		queue: make(chan fsm.ChunkKey, maxGuarded), waiting: map[fsm.ChunkKey]bool{}, compared: map[fsm.ChunkKey]bool{}}
}

// Compared reports whether the replicas of a chunk were compared since an old version held them. If
// not, it starts the comparison. It does not block.
func (g *Guard) Compared(v *fsm.View, k fsm.ChunkKey) bool {
	return g.isCompared(v.ScrubState(), k)
}

// CheckParents fails until the chunks below a clone were compared, and starts the comparison of the
// next ones. Flattening would copy an arbitrary version of their diverged blocks.
func (g *Guard) CheckParents(v *fsm.View, clone *fsm.File) error {
	state, left := v.ScrubState(), 0
	if !state.Uncompared || clone.Node.Flattening {
		return nil
	}
	for _, file := range v.DataFiles(clone.ID) {
		v.Chunks(file, 0, func(index uint32, _ *fsm.Chunk) bool {
			if file != clone.ID && !g.isCompared(state, fsm.ChunkKey{File: file, Index: index}) {
				left++
			}
			return left < maxGuarded
		})
	}
	if left > 0 {
		return fmt.Errorf("the replicas of the parent are being compared after the upgrade; %w", ErrLater)
	}
	return nil
}

// CheckEqual scrubs a chunk, and fails unless the members of a version are intact and read the
// same. The rate, in bytes per second, applies to busy servers.
func (g *Guard) CheckEqual(ctx context.Context, k fsm.ChunkKey, version, rate uint64) error {
	return g.comparer.CheckEqual(ctx, k, version, compare.Options{Servers: g.servers, Verify: true, Rate: rate, LimitIfBusy: true})
}

// CheckSome verifies some members of a chunk, and compares some. It records diverged blocks.
func (g *Guard) CheckSome(ctx context.Context, k fsm.ChunkKey, verified, compared []uint32, rate uint64) error {
	return g.comparer.CheckSome(ctx, k, verified, compared, compare.Options{Servers: g.servers, Rate: rate, LimitIfBusy: true})
}

func (g *Guard) isCompared(state *scrubpb.State, k fsm.ChunkKey) bool {
	if !state.Uncompared || hasChecked(state.Newest(scrubpb.Run_UPGRADE, ""), k) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.compared[k] && !g.waiting[k] && len(g.waiting) < maxGuarded {
		g.waiting[k] = true
		g.queue <- k
	}
	return g.compared[k]
}

func hasChecked(run *scrubpb.Run, k fsm.ChunkKey) bool {
	next := fsm.KeyOf(run.GetNext())
	passed := cmp.Or(cmp.Compare(k.File, next.File), cmp.Compare(k.Index, next.Index)) < 0
	return run.Running() && passed && !slices.ContainsFunc(run.Postponed, func(c *scrubpb.Chunk) bool { return fsm.KeyOf(c) == k })
}

func (g *Guard) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for {
		select {
		case k := <-g.queue:
			work.Go(func() { g.compare(ctx, k) })
		case <-ctx.Done():
			return
		}
	}
}

func (g *Guard) compare(ctx context.Context, k fsm.ChunkKey) {
	for attempt := 1; ; attempt++ {
		_, err := g.comparer.Check(ctx, k, compare.Options{Servers: g.servers})
		if err == nil {
			break
		}
		if attempt == guardAttempts {
			g.log.Info("cannot compare the replicas before recovery changes them", "file", k.File, "chunk", k.Index, "error", err)
			break
		}
		if retry.Sleep(ctx, guardPause) != nil {
			return
		}
	}
	g.mu.Lock()
	if len(g.compared) >= maxRemembered {
		clear(g.compared)
	}
	g.compared[k] = true
	delete(g.waiting, k)
	g.mu.Unlock()
	g.changed()
}
