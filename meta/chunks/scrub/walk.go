package scrub

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/chunks/scrub/internal/compare"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/loss"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/scrubpb"
)

const (
	// A batch has batchPerServer chunks for each server, up to maxBatch. Progress is committed after
	// each batch.
	batchPerServer = 6
	maxBatch       = 2048
	// maxPostponed is the number of postponed chunks at which a run stops to retry them.
	maxPostponed = 256
	// firstRetry is the first pause before postponed chunks are retried.
	firstRetry = 250 * time.Millisecond
)

// policies has what differs between the kinds of runs.
var policies = map[scrubpb.Run_Kind]struct {
	options   compare.Options
	lastRetry time.Duration // the longest pause between retries
	patience  time.Duration // postponed chunks are skipped when none has succeeded for so long
}{
	scrubpb.Run_REQUESTED: {compare.Options{Verify: true, Shards: true, TakeOver: true, LimitIfBusy: true}, 5 * time.Second, 2 * time.Minute},
	scrubpb.Run_PERIODIC:  {compare.Options{Verify: true, Shards: true, SkipLost: true}, 10 * time.Minute, 2 * time.Hour},
	scrubpb.Run_UPGRADE:   {compare.Options{LimitIfBusy: true}, time.Minute, math.MaxInt64},
}

// walk carries out one run on this leader.
type walk struct {
	*Runs
	run     *scrubpb.Run
	options compare.Options
	corrupt uint64    // chunks that the last batch postponed for a corrupt replica
	due     time.Time // of a periodic run's next batch
}

func newWalk(r *Runs, run *scrubpb.Run) *walk {
	w := &walk{Runs: r, run: proto.CloneOf(run), options: policies[run.Kind].options, due: time.Now()}
	w.options.Servers = r.slots[run.Kind]
	return w
}

// complete returns when the end of the run is committed, or the context has ended.
func (w *walk) complete(ctx context.Context) {
	for ctx.Err() == nil {
		switch err := w.step(ctx); {
		case err != nil:
			retry.Wait(ctx.Done(), tick)
		case !w.run.Running():
			w.report()
			return
		}
	}
}

func (w *walk) step(ctx context.Context) error {
	batch, interval, err := w.plan()
	switch {
	case err != nil:
		return err
	case len(batch) > 0 && len(w.run.Postponed) < maxPostponed:
		if err := retry.Sleep(ctx, time.Until(w.due)); err != nil {
			return err
		}
		w.due = w.due.Add(time.Duration(len(batch)) * interval)
		w.check(ctx, batch)
		last := batch[len(batch)-1]
		w.run.Next = &scrubpb.Chunk{File: last.File, Index: last.Index + 1}
	case len(w.run.Postponed) > 0:
		w.retryPostponed(ctx)
	default:
		w.run.Finished = time.Now().Unix()
	}
	return w.commit(ctx)
}

// plan returns the next chunks and the time for each, and updates the rate.
func (w *walk) plan() (batch []*scrubpb.Chunk, interval time.Duration, err error) {
	up, set, fullest := w.sessions.Up(), w.leader.Settings(), uint64(0)
	for _, s := range up {
		beat, _ := s.Load()
		fullest = max(fullest, beat.GetSpaceUsed())
	}
	err = w.leader.View(func(v *fsm.View) error {
		size := min(batchPerServer*len(up), maxBatch)
		if w.run.Kind == scrubpb.Run_PERIODIC {
			interval = chunkInterval(max(w.run.Total, countChunks(v)), set)
			size = min(size, int(time.Minute/interval))
		}
		w.options.Rate, batch = readRate(v.Config(), fullest), nextChunks(v, w.run, max(size, 1))
		return nil
	})
	return batch, interval, err
}

func nextChunks(v *fsm.View, run *scrubpb.Run, limit int) (batch []*scrubpb.Chunk) {
	add := func(k fsm.ChunkKey, _ *fsm.Chunk) bool {
		batch = append(batch, &scrubpb.Chunk{File: k.File, Index: k.Index})
		return len(batch) < limit
	}
	next := fsm.KeyOf(run.Next)
	if len(run.Files) == 0 {
		v.AllChunks(next, add)
	}
	for _, file := range run.Files {
		if file > next.File {
			next = fsm.ChunkKey{File: file}
		}
		if file == next.File && len(batch) < limit {
			v.AllChunks(next, func(k fsm.ChunkKey, c *fsm.Chunk) bool { return k.File == file && add(k, c) })
		}
	}
	return batch
}

// check checks chunks concurrently, and postpones those that fail.
func (w *walk) check(ctx context.Context, batch []*scrubpb.Chunk) {
	found, errs := make([]compare.Findings, len(batch)), make([]error, len(batch))
	var wg sync.WaitGroup
	for i, c := range batch {
		wg.Go(func() { found[i], errs[i] = w.checkChunk(ctx, fsm.KeyOf(c)) })
	}
	wg.Wait()
	w.corrupt = 0
	for i, err := range errs {
		if w.run.CorruptBlocks += found[i].Corrupt; err == nil {
			w.run.Checked++
			w.run.LostBlocks += found[i].Lost
			if found[i].Degraded {
				w.run.Degraded++
			}
			continue
		}
		if errors.Is(err, compare.ErrCorrupt) {
			w.corrupt++
		}
		w.run.Postponed, w.run.Obstacle = append(w.run.Postponed, batch[i]), err.Error()
	}
}

// checkChunk also records lost blocks that the metadata does not know of, as after mds-recover.
func (w *walk) checkChunk(ctx context.Context, k fsm.ChunkKey) (compare.Findings, error) {
	found, err := w.comparer.Check(ctx, k, w.options)
	if err == nil && found.Lost > 0 {
		err = loss.Suspect(ctx, w.leader, k)
	}
	return found, err
}

// retryPostponed returns when one of the postponed chunks has succeeded, or all are skipped.
func (w *walk) retryPostponed(ctx context.Context) {
	policy, began := policies[w.run.Kind], time.Now()
	for pause := firstRetry; time.Since(began) < policy.patience; pause = min(2*pause, policy.lastRetry) {
		if retry.Sleep(ctx, pause) != nil {
			return
		}
		again := w.run.Postponed
		w.run.Postponed = nil
		if w.check(ctx, again); len(w.run.Postponed) < len(again) {
			return
		}
	}
	w.run.Skipped += uint64(len(w.run.Postponed))
	w.run.Unrepaired += w.corrupt
	w.run.Postponed = nil
}

func (w *walk) commit(ctx context.Context) error {
	if len(w.run.Postponed) == 0 && w.run.Skipped == 0 {
		w.run.Obstacle = ""
	}
	_, err := w.change(ctx, func(_ *fsm.View, state *scrubpb.State) error {
		stored := state.Run(w.run.Id)
		if !stored.Running() || ctx.Err() != nil {
			return errStopped
		}
		state.Runs[slices.Index(state.Runs, stored)] = w.run
		if coveredAll := !w.run.Running() && len(w.run.Files) == 0 && w.run.Skipped == 0; !coveredAll {
			return nil
		}
		if state.Completed = w.run.Finished; w.run.Kind == scrubpb.Run_UPGRADE {
			state.Uncompared = false
			state.Generation++ // until now, a resync may have replaced a version that a backup had read
		}
		return nil
	})
	return err
}

func (w *walk) report() {
	e := events.Event{Code: "scrub-finished"}
	e.What = fmt.Sprintf("the %s scrub has checked %s", strings.ToLower(w.run.Kind.String()), english.Count(w.run.Checked, "chunk"))
	if w.run.Degraded > 0 {
		e.What += fmt.Sprintf(" (%d without all replicas)", w.run.Degraded)
	}
	if w.run.Path != "" {
		e.Objects = []string{w.run.Path[1:]}
	}
	if w.run.Skipped > 0 {
		e.Severity, e.What = events.Warning, fmt.Sprintf("%s and skipped %d: %s", e.What, w.run.Skipped, w.run.Obstacle)
	}
	w.leader.Report(e)
}
