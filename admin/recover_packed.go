package admin

import (
	"context"
	"fmt"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

const (
	// recoveryPoll is the pause between two requests for the progress of a PackRecovery.
	recoveryPoll = 500 * time.Millisecond
	// recountPolls is how many of them the leader gets afterward to recount the lost blocks.
	recountPolls = 10
)

// PackRecovery replaces the lost blocks of a volume by their content at the time of packing.
type PackRecovery struct {
	Volume views.Volume
	Packs  uint64 // that may have lost blocks; with none, the recovery changes nothing
	c      *Client
}

// PlanPackRecovery finds the packs that were kept for the lost blocks of a volume.
func (c *Client) PlanPackRecovery(ctx context.Context, name string) (*PackRecovery, error) {
	file, err := c.lookup(ctx, NamespacePath(name))
	if err != nil {
		return nil, c.Explain(name, err)
	}
	if file.Directory {
		return nil, Errorf(Invalid, "%s is a directory; name a volume", name)
	}
	return &PackRecovery{views.NewVolume(file), file.GetPacking().GetStranded(), c}, nil
}

// Question asks for consent to the recovery.
func (r *PackRecovery) Question() string {
	return fmt.Sprintf("Recover the lost blocks of %s from %s? Blocks that were written between packing and the loss will read as older data.",
		r.Volume.Name, english.Count(r.Packs, "pack"))
}

// Start has the cluster recover the blocks in the background. The volume must not be in use.
func (r *PackRecovery) Start(ctx context.Context) (views.Volume, error) {
	file, err := callMeta(ctx, r.c, metapb.MetaClient.RecoverPacked, &packpb.RecoverRequest{Path: NamespacePath(r.Volume.Name)})
	return views.NewVolume(file), r.c.Explain(r.Volume.Name, err)
}

// Wait returns the volume when its recovery is complete. It warns of each obstacle.
func (r *PackRecovery) Wait(ctx context.Context) (views.Volume, error) {
	for reported, polls := "", 0; ; {
		v, err := r.c.Volume(ctx, r.Volume.Name)
		if err != nil {
			return v, err
		}
		if v.Packing == nil || v.Packing.Recovering == 0 {
			if polls++; v.Lost == 0 || polls > recountPolls {
				return v, nil
			}
		} else if why := v.Packing.Obstacle; why != "" && why != reported {
			r.c.notify(Warning, "%s", why)
			reported = why
		}
		if err := retry.Sleep(ctx, recoveryPoll); err != nil {
			return v, err
		}
	}
}
