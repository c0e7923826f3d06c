package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/english"
	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/loss"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/scrubpb"
)

// ErrLater marks a request that can succeed when it is repeated.
var ErrLater = reason.ErrLater

// Service implements scrubpb.ScrubsServer.
type Service struct {
	scrubpb.UnimplementedScrubsServer
	Runs   *Runs
	Losses *loss.Tracker
	// Continue ends the waits of crashed chunks for servers that are down, and returns their number.
	Continue func(ctx context.Context, path string) (uint64, error)
	Outdated Outdated
	Status   func(error) error // converts errors for gRPC
}

// selected returns the path and the files of a volume, or nothing for the whole cluster.
func selected(v *fsm.View, in *scrubpb.Selection) (path string, files []uint64, err error) {
	if in.Path == "" {
		return "", nil, nil
	}
	f, err := v.Lookup(in.Path)
	if err != nil {
		return "", nil, err
	}
	if f.Node.Directory {
		return "", nil, fmt.Errorf("%s is a directory: %w", f.Path, fsm.ErrInvalid)
	}
	return f.Path, v.DataFiles(f.ID), nil
}

// StartScrub implements scrubpb.ScrubsServer.
func (s Service) StartScrub(ctx context.Context, in *scrubpb.Selection) (run *scrubpb.Run, err error) {
	defer retry.Wake(s.Runs.kicked)
	_, err = s.Runs.change(ctx, func(v *fsm.View, state *scrubpb.State) error {
		path, files, err := selected(v, in)
		if err != nil {
			return err
		}
		if run = state.Newest(scrubpb.Run_REQUESTED, path); run.Running() && slices.Equal(run.Files, files) {
			return nil
		}
		if countRunning(state) >= maxRunning {
			return fmt.Errorf("%d scrubs are running already; %w", maxRunning, ErrLater)
		}
		run = &scrubpb.Run{Path: path, Files: files}
		start(v, state, run)
		return nil
	})
	return run, s.Status(err)
}

// CancelScrub implements scrubpb.ScrubsServer.
func (s Service) CancelScrub(ctx context.Context, in *scrubpb.Selection) (run *scrubpb.Run, err error) {
	defer retry.Wake(s.Runs.kicked)
	_, err = s.Runs.change(ctx, func(_ *fsm.View, state *scrubpb.State) error {
		run = state.Newest(scrubpb.Run_REQUESTED, in.Path)
		cancel(run)
		return nil
	})
	if run == nil {
		run = &scrubpb.Run{}
	}
	return run, s.Status(err)
}

// AcknowledgeLoss implements scrubpb.ScrubsServer.
func (s Service) AcknowledgeLoss(ctx context.Context, in *scrubpb.Selection) (*scrubpb.AcknowledgeReply, error) {
	out, err := s.Losses.Acknowledge(ctx, cmp.Or(in.Path, "/"))
	if err == nil && in.ContinueCrashed { // afterwards, so that the loss which this causes is reported
		out.ContinuedChunks, err = s.Continue(ctx, cmp.Or(in.Path, "/"))
	}
	if err == nil && out.Volumes+out.ContinuedChunks > 0 {
		what := "a possible loss"
		if out.Blocks > 0 {
			what = "the loss of " + english.Count(out.Blocks, "block")
		}
		s.Runs.leader.Report(events.Event{Code: "loss-acknowledged", Objects: []string{cmp.Or(strings.Trim(in.Path, "/"), "/")},
			What: what + " was acknowledged"})
	}
	return out, s.Status(err)
}

// view reads the state, unless this server has been deposed.
func (s Service) view(ctx context.Context, read func(*fsm.View) error) error {
	if err := s.Runs.leader.Verify(ctx); err != nil {
		return s.Status(err)
	}
	return s.Status(s.Runs.leader.View(read))
}

// ListScrubs implements scrubpb.ScrubsServer.
func (s Service) ListScrubs(ctx context.Context, in *scrubpb.Selection) (state *scrubpb.State, err error) {
	err = s.view(ctx, func(v *fsm.View) error {
		path, _, err := selected(v, in)
		if state = v.ScrubState(); path != "" {
			state.Runs = slices.DeleteFunc(state.Runs, func(r *scrubpb.Run) bool { return r.Path != "" && r.Path != path })
		}
		return err
	})
	return state, err
}

// ListDivergences implements scrubpb.ScrubsServer.
func (s Service) ListDivergences(ctx context.Context, in *scrubpb.Selection) (*scrubpb.ListDivergencesReply, error) {
	out := &scrubpb.ListDivergencesReply{}
	return out, s.view(ctx, func(v *fsm.View) error {
		_, files, err := selected(v, in)
		if err != nil {
			return err
		}
		for d := range v.Divergences {
			wanted := files == nil || slices.Contains(files, d.Chunk.File)
			if wanted && len(out.Chunks) < maxListed {
				out.Chunks = append(out.Chunks, describe(v, d))
			}
		}
		return nil
	})
}

func describe(v *fsm.View, d *scrubpb.Divergence) *scrubpb.ListDivergencesReply_Entry {
	volume := v.VolumeOf(d.Chunk.File)
	e := &scrubpb.ListDivergencesReply_Entry{Divergence: d, Path: v.Path(volume), Offset: chunkOffset(v, d.Chunk), Snapshots: map[uint32]string{}}
	for _, snapshot := range slices.Backward(v.Snapshots(volume)) {
		for _, b := range d.Blocks {
			if snapshot.File == d.Chunk.File && snapshot.Layer >= b.Layer && !snapshot.Deleting {
				e.Snapshots[b.Layer] = fsm.SnapshotLabel(snapshot)
			}
		}
	}
	return e
}

// GetDivergence implements scrubpb.ScrubsServer.
func (s Service) GetDivergence(ctx context.Context, in *scrubpb.Chunk) (d *scrubpb.Divergence, err error) {
	err = s.view(ctx, func(v *fsm.View) error {
		if d = v.Divergence(fsm.KeyOf(in)); d == nil {
			d = &scrubpb.Divergence{Chunk: in}
		}
		return nil
	})
	return d, err
}

// ResolveDivergence implements scrubpb.ScrubsServer.
func (s Service) ResolveDivergence(ctx context.Context, in *scrubpb.ResolveRequest) (*scrubpb.ResolveReply, error) {
	err := s.Runs.comparer.Resolve(ctx, in)
	if err != nil && !errors.Is(err, fsm.ErrInvalid) {
		err = fmt.Errorf("%v; %w", err, ErrLater)
	}
	out := &scrubpb.ResolveReply{}
	if err == nil && len(in.Blocks) > 0 {
		lowest := slices.MinFunc(in.Blocks, func(a, b *scrubpb.Range) int { return cmp.Compare(a.GetLayer(), b.GetLayer()) })
		err = s.Runs.leader.View(func(v *fsm.View) error {
			out.CopiedBy = v.WrittenAbove(fsm.KeyOf(in.Chunk), lowest.GetLayer())
			return nil
		})
	}
	return out, s.Status(err)
}
