package api

import (
	"cmp"
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Retention says how many scheduled snapshots of each kind are kept.
type Retention struct {
	Hourly uint32 `json:"hourly,omitempty"`
	Daily  uint32 `json:"daily,omitempty"`
	Weekly uint32 `json:"weekly,omitempty"`
}

// Schedule is the snapshot schedule of a volume. Its ETag is that of the volume.
type Schedule struct {
	Volume string `json:"volume"`
	Retention
}

// ScheduleRequest replaces a schedule.
type ScheduleRequest struct{ Retention }

func newSchedule(v views.Volume) Schedule {
	return Schedule{v.Name, Retention(*cmp.Or(v.Schedule, &views.Schedule{}))}
}

func (c *caller) listSchedules(ctx context.Context, in *struct {
	Subtree
	Paging
}) (*reply[Page[Schedule]], error) {
	found, next, err := c.entries(ctx, in.Subtree, in.Paging, nil, func(v views.Volume) bool { return v.Schedule != nil })
	return newPage(views.Map(found, newSchedule), next), err
}

func (c *caller) getSchedule(ctx context.Context, in *struct{ VolumePath }) (*tagged[Schedule], error) {
	v, err := c.volume(ctx, in.Volume)
	return &tagged[Schedule]{revisionTag(v.Revision), newSchedule(v)}, err
}

func (c *caller) setSchedule(ctx context.Context, in *struct {
	VolumeChange
	ExpiryConsent
	Body ScheduleRequest
}) (*tagged[Schedule], error) {
	ctx, v, err := c.volumeToChange(ctx, in.VolumeChange)
	schedule := new(views.Schedule(in.Body.Retention))
	if err == nil {
		err = in.ExpiryConsent.check(func() (*admin.ExpiryPlan, error) { return c.admin.PlanSnapshotSchedule(ctx, schedule, v.Name) })
	}
	if err == nil {
		v, err = c.admin.ScheduleSnapshots(ctx, v.Name, schedule)
	}
	return &tagged[Schedule]{revisionTag(v.Revision), newSchedule(v)}, err
}

func (c *caller) deleteSchedule(ctx context.Context, in *struct{ VolumeChange }) (*struct{}, error) {
	ctx, v, err := c.volumeToChange(ctx, in.VolumeChange)
	if err == nil {
		_, err = c.admin.ScheduleSnapshots(ctx, v.Name, &views.Schedule{})
	}
	return nil, err
}
