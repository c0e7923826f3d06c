package api

import (
	"context"

	"pstorage/admin/views"
)

// OutdatedChunks lists the chunks of a volume of which only outdated replicas are left.
type OutdatedChunks struct {
	Volumes []views.OutdatedVolume `json:"volumes" doc:"Empty if there are none."`
}

func (c *caller) recoverOutdated(ctx context.Context, in *struct {
	VolumeChange
	DryRun bool `query:"dry_run" doc:"Only list the chunks."`
	Force  bool `query:"force" doc:"Continue even if the volume is in use."`
}) (*reply[OutdatedChunks], error) {
	ctx, v, err := c.volumeToActOn(ctx, in.VolumeChange, false)
	if err != nil {
		return nil, err
	}
	plan, err := c.admin.PlanOutdatedRecovery(ctx, v.Name)
	if err != nil {
		return nil, err
	}
	left := plan.Volumes
	if !in.DryRun {
		left, err = plan.Start(ctx, in.Force)
	}
	return &reply[OutdatedChunks]{OutdatedChunks{left}}, err
}
