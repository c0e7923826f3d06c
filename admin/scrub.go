package admin

import (
	"cmp"
	"context"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/scrubpb"
)

// Pauses between two requests for the progress of a scrub.
const (
	firstScrubPoll = 10 * time.Millisecond
	lastScrubPoll  = time.Second
)

// Scrubber has the operations on scrubs and diverged blocks. An empty volume name selects the whole
// cluster.
type Scrubber struct{ c *Client }

// Scrubber returns the operations on scrubs and diverged blocks.
func (c *Client) Scrubber() Scrubber { return Scrubber{c} }

func callScrubs[R, T any](ctx context.Context, c *Client, what string, method rpc[scrubpb.ScrubsClient, R, T], request R) (reply T, err error) {
	err = c.do(ctx, what, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(scrubpb.NewScrubsClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}

func scrubSelection(volume string) *scrubpb.Selection {
	if path := NamespacePath(volume); path != "/" {
		return &scrubpb.Selection{Path: path}
	}
	return &scrubpb.Selection{}
}

// Start starts a scrub, or returns the one that is running for the same volume.
func (s Scrubber) Start(ctx context.Context, volume string) (views.Scrub, error) {
	run, err := callScrubs(ctx, s.c, cmp.Or(volume, "start the scrub"), scrubpb.ScrubsClient.StartScrub, scrubSelection(volume))
	return views.NewScrub(run), err
}

// Cancel stops the scrub that Start has started for a volume, unless it has finished.
func (s Scrubber) Cancel(ctx context.Context, volume string) (views.Scrub, error) {
	run, err := callScrubs(ctx, s.c, "cancel the scrub", scrubpb.ScrubsClient.CancelScrub, scrubSelection(volume))
	if err == nil && run.Id == 0 {
		err = Errorf(NotFound, `no such scrub was requested; "pstorage scrub --status" lists the scrubs`)
	}
	return views.NewScrub(run), err
}

// List returns the running and the recent scrubs that cover a volume.
func (s Scrubber) List(ctx context.Context, volume string) (views.Scrubs, error) {
	state, err := callScrubs(ctx, s.c, cmp.Or(volume, "list scrubs"), scrubpb.ScrubsClient.ListScrubs, scrubSelection(volume))
	if err != nil {
		return views.Scrubs{}, err
	}
	diverged, err := s.Diverged(ctx, volume)
	return views.Scrubs{Scrubs: views.Map(state.GetRuns(), views.NewScrub), Completed: state.GetCompleted(), UpgradePending: state.GetUncompared(),
		CompletedAt: views.Time(state.GetCompleted()), Diverged: len(diverged) > 0}, err
}

// Wait waits for the end of a scrub, which ScrubError judges. progress may be nil.
func (s Scrubber) Wait(ctx context.Context, id uint64, progress func(views.Scrub)) (result views.ScrubResult, err error) {
	for pause := firstScrubPoll; ; pause = min(2*pause, lastScrubPoll) {
		state, err := callScrubs(ctx, s.c, "wait for the scrub", scrubpb.ScrubsClient.ListScrubs, scrubSelection(""))
		if err != nil {
			return result, err
		}
		run := state.Run(id)
		if run == nil {
			return result, Errorf(NotFound, "scrub %d is no longer recorded", id)
		}
		if result.Scrub = views.NewScrub(run); !run.Running() {
			result.Diverged, err = s.Diverged(ctx, result.Volume)
			return result, err
		}
		if progress != nil {
			progress(result.Scrub)
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return result, err
		}
	}
}

// AcknowledgeLoss ends the alarm for the lost blocks of a volume, or of all below a directory.
// It refuses an empty name, which must not silence the whole cluster by accident.
func (s Scrubber) AcknowledgeLoss(ctx context.Context, name string) (views.AcknowledgedLoss, error) {
	return s.Acknowledge(ctx, name, AcknowledgeOptions{})
}

// AcknowledgeOptions modify Acknowledge.
type AcknowledgeOptions struct {
	// Continue makes crashed chunks stop waiting for chunk servers that are down. The data that only
	// those servers have is lost.
	Continue bool
}

// Acknowledge is AcknowledgeLoss with options.
func (s Scrubber) Acknowledge(ctx context.Context, name string, o AcknowledgeOptions) (views.AcknowledgedLoss, error) {
	if name == "" {
		return views.AcknowledgedLoss{}, Errorf(Invalid, "the name is empty; specify a volume, or / for all volumes")
	}
	selection := scrubSelection(name)
	selection.ContinueCrashed = o.Continue
	reply, err := callScrubs(ctx, s.c, name, scrubpb.ScrubsClient.AcknowledgeLoss, selection)
	return views.AcknowledgedLoss{Volumes: reply.GetVolumes(), Blocks: reply.GetBlocks(), ContinuedChunks: reply.GetContinuedChunks()}, err
}

// ScrubError returns nil if a scrub has checked all of its data and no damage remains.
func ScrubError(r views.ScrubResult) error {
	switch {
	case len(r.Diverged) > 0:
		return Errorf(Damaged, `replicas have diverged in %s, starting at offset %d of %s; see "pstorage help divergence"`,
			english.Count(len(r.Diverged), "block"), r.Diverged[0].Offset, r.Diverged[0].Volume)
	case r.LostBlocks > 0:
		return Errorf(Damaged, "no valid replica is left of %s; restore the data from a backup", english.Count(r.LostBlocks, "block"))
	case r.Unrepaired > 0:
		return Errorf(Damaged, `corruption in %s could not be repaired; check "pstorage stat"`, english.Count(r.Unrepaired, "chunk"))
	case r.State == views.ScrubCanceled:
		return Errorf(Failed, "the scrub was canceled")
	case r.Skipped > 0:
		return Errorf(Unavailable, "%s could not be checked: %s", english.Count(r.Skipped, "chunk"), r.Obstacle)
	}
	return nil
}
