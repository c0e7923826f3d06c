package api

import (
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

func (c *caller) getRecovery(ctx context.Context, _ *struct{}) (*reply[views.Review], error) {
	plan, err := admin.PlanAcceptance(ctx, c.admin)
	if err != nil {
		return nil, err
	}
	return &reply[views.Review]{plan.Review}, nil
}

// acceptRecovery returns what it has accepted.
func (c *caller) acceptRecovery(ctx context.Context, _ *struct{}) (*reply[views.Review], error) {
	plan, err := admin.PlanAcceptance(ctx, c.admin)
	if err != nil {
		return nil, err
	}
	return &reply[views.Review]{plan.Review}, plan.Do(ctx)
}
