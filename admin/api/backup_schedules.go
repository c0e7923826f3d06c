package api

import (
	"context"
	"slices"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// SetBackupScheduleRequest has all settings of a backup schedule.
type SetBackupScheduleRequest struct {
	Repository string   `json:"repository" minLength:"1" doc:"The name of a registered repository."`
	Paths      []string `json:"paths,omitempty" doc:"Volumes and directories of the cluster. / stands for all, as does no path with labels."`
	Labels     []string `json:"labels,omitempty" doc:"As KEY or KEY=VALUE. Only volumes that have all of them are selected."`
	Hourly     uint32   `json:"hourly,omitempty" doc:"How many hourly backups to keep of each volume."`
	Daily      uint32   `json:"daily,omitempty"`
	Weekly     uint32   `json:"weekly,omitempty"`
	Monthly    uint32   `json:"monthly,omitempty"`
	At         string   `json:"at,omitempty" doc:"HH:MM in UTC. The default is 00:00."`
	Group      bool     `json:"group,omitempty" doc:"Back up all volumes at one moment."`
	Bandwidth  uint64   `json:"bandwidth_limit,omitempty" doc:"In bytes per second, for the whole schedule."`
	NoVerify   bool     `json:"no_verify,omitempty" doc:"Do not verify the repository for this schedule."`
}

// BackupSchedule is a schedule and the state of its volumes.
type BackupSchedule struct {
	Name string `json:"name"`
	SetBackupScheduleRequest
	State    string          `json:"state" doc:"ok, due, late, failed or invalid."`
	Volumes  uint64          `json:"volumes" doc:"How many volumes it selects."`
	Due      uint64          `json:"due" doc:"Includes the late and the failed volumes."`
	Late     uint64          `json:"late"`
	Failed   uint64          `json:"failed"`
	Damaged  uint64          `json:"damaged" doc:"Volumes whose last backup is damaged or has vanished."`
	Verified time.Time       `json:"verified,omitzero" doc:"The oldest of the volumes' last verifications. Absent if a volume has none."`
	Oldest   time.Time       `json:"oldest,omitzero" doc:"The oldest of the volumes' last backups. Absent if a volume has none."`
	Next     time.Time       `json:"next"`
	Problem  string          `json:"problem,omitempty" doc:"What is wrong with the selection."`
	Failures []BackupFailure `json:"failures,omitempty" doc:"At most 20."`
}

// BackupFailure is the error of a volume's last scheduled backup.
type BackupFailure struct {
	Volume string `json:"volume"`
	Error  string `json:"error"`
}

func newBackupSchedule(s views.BackupSchedule) BackupSchedule {
	settings := SetBackupScheduleRequest{Repository: s.Repository, Paths: s.Paths, Labels: s.Labels, At: s.At, Group: s.Group, Bandwidth: s.Bandwidth,
		Hourly: s.Retention.Hourly, Daily: s.Retention.Daily, Weekly: s.Retention.Weekly, Monthly: s.Retention.Monthly, NoVerify: !s.Verify}
	return BackupSchedule{Name: s.Name, SetBackupScheduleRequest: settings, State: s.State, Volumes: s.Volumes, Due: s.Due, Late: s.Late,
		Failed: s.Failed, Damaged: s.Damaged, Verified: s.Verified, Oldest: s.Oldest, Next: s.Next, Problem: s.Problem,
		Failures: views.Map(s.Failures, func(f views.BackupFailure) BackupFailure { return BackupFailure{f.Volume, f.Error} })}
}

// BackupSchedulePath names a backup schedule in a URL.
type BackupSchedulePath struct {
	Schedule string `path:"schedule" doc:"A name."`
}

func (c *caller) listBackupSchedules(ctx context.Context, in *struct{ Paging }) (*reply[Page[BackupSchedule]], error) {
	all, err := c.admin.BackupSchedules(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newBackupSchedule), in.Paging, func(s BackupSchedule) string { return s.Name })
}

func (c *caller) getBackupSchedule(ctx context.Context, in *struct{ BackupSchedulePath }) (*reply[BackupSchedule], error) {
	all, err := c.admin.BackupSchedules(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(s views.BackupSchedule) bool { return s.Name == in.Schedule })
	if i < 0 {
		return nil, notFound("backup schedule", in.Schedule)
	}
	return &reply[BackupSchedule]{newBackupSchedule(all[i])}, nil
}

func (c *caller) setBackupSchedule(ctx context.Context, in *struct {
	BackupSchedulePath
	ExpiryConsent
	Body SetBackupScheduleRequest
}) (*reply[BackupSchedule], error) {
	b := in.Body
	if _, err := c.repository(ctx, b.Repository); err != nil {
		return nil, err
	}
	paths, err := c.sourceNames(ctx, b.Paths)
	if err != nil {
		return nil, err
	}
	o := admin.BackupScheduleOptions{Repository: b.Repository, Paths: paths, Labels: b.Labels,
		Retention: views.BackupRetention{Hourly: b.Hourly, Daily: b.Daily, Weekly: b.Weekly, Monthly: b.Monthly},
		At:        b.At, Group: b.Group, Bandwidth: b.Bandwidth, NoVerify: b.NoVerify}
	if err := in.check(func() (*admin.ExpiryPlan, error) { return c.admin.PlanBackupSchedule(ctx, in.Schedule, o) }); err != nil {
		return nil, err
	}
	s, err := c.admin.SetBackupSchedule(ctx, in.Schedule, o)
	return &reply[BackupSchedule]{newBackupSchedule(s)}, err
}

func (c *caller) deleteBackupSchedule(ctx context.Context, in *struct{ BackupSchedulePath }) (*struct{}, error) {
	return nil, missing(c.admin.RemoveBackupSchedule(ctx, in.Schedule), "backup schedule", in.Schedule)
}

func (c *caller) runBackupSchedule(ctx context.Context, in *struct{ BackupSchedulePath }) (*located[BackupSchedule], error) {
	s, err := c.admin.RunBackupSchedule(ctx, in.Schedule, admin.RunScheduleOptions{NoWait: true})
	return &located[BackupSchedule]{location("backup-schedules", in.Schedule), newBackupSchedule(s)}, missing(err, "backup schedule", in.Schedule)
}
