package admin

import (
	"cmp"
	"context"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// scheduleInterval is how often RunBackupSchedule checks the progress.
const scheduleInterval = time.Second

const noWorker = "no host can run scheduled backups; start targetd on a host that has the admin role"

// BackupScheduleOptions describe a backup schedule.
type BackupScheduleOptions struct {
	Repository string   // a registered one; empty: the only one
	Paths      []string // volumes and directories; with labels, none stands for the whole cluster
	Labels     []string // as KEY[=VALUE]; only volumes that have all of them are selected
	Retention  views.BackupRetention
	At         string // HH:MM in UTC; empty: 00:00
	Group      bool   // back up all volumes at one moment
	Bandwidth  uint64 // in bytes per second, for the whole schedule; 0: unlimited
	NoVerify   bool   // the schedule does not have its repository verified
}

func (o BackupScheduleOptions) startMinute() (uint32, error) {
	at, err := time.Parse("15:04", cmp.Or(o.At, "00:00"))
	if err != nil {
		return 0, Errorf(Invalid, "invalid start time %q: expected HH:MM", o.At)
	}
	return uint32(at.Hour()*60 + at.Minute()), nil
}

// SetBackupSchedule creates or replaces a backup schedule. Its first backups start at once.
func (c *Client) SetBackupSchedule(ctx context.Context, name string, o BackupScheduleOptions) (none views.BackupSchedule, _ error) {
	start, err := o.startMinute()
	if err != nil {
		return none, err
	}
	s := &metapb.BackupSchedule{Name: name, Labels: o.Labels, StartMinute: start, Group: o.Group, Bandwidth: o.Bandwidth,
		Hourly: o.Retention.Hourly, Daily: o.Retention.Daily, Weekly: o.Retention.Weekly, Monthly: o.Retention.Monthly, NoVerify: o.NoVerify}
	if len(o.Paths) == 0 && len(o.Labels) == 0 {
		return none, Errorf(Invalid, "specify a volume, a directory or a label; / selects the whole cluster")
	} else if len(o.Paths) == 0 {
		s.Paths = []string{"/"}
	}
	for _, path := range o.Paths {
		if path == "" {
			return none, Errorf(Invalid, "the name of a volume or directory is empty")
		}
		s.Paths = append(s.Paths, NamespacePath(path))
	}
	repository, err := c.RegisteredRepository(ctx, o.Repository)
	if err != nil {
		return none, err
	}
	s.Repository = repository.Name
	if _, err := callBackups(ctx, c, metapb.BackupsClient.SetBackupSchedule, &metapb.SetBackupScheduleRequest{Schedule: s}); err != nil {
		return none, err
	}
	status, lacksWorker, err := c.backupSchedule(ctx, name)
	if err != nil {
		return none, err
	}
	if status.Problem != "" {
		c.notify(Warning, "schedule %s %s", name, status.Problem)
	}
	if lacksWorker {
		c.notify(Warning, noWorker)
	}
	return views.NewBackupSchedule(status), nil
}

func (c *Client) backupSchedule(ctx context.Context, name string) (_ *metapb.BackupScheduleStatus, lacksWorker bool, _ error) {
	reply, err := listBackups(ctx, c, metapb.BackupsClient.ListBackupSchedules, &metapb.ListBackupSchedulesRequest{Name: name})
	if err != nil {
		return nil, false, err
	}
	if name == "" || len(reply.GetSchedules()) != 1 {
		return nil, false, Errorf(NotFound, "%q: no such backup schedule", name)
	}
	return reply.Schedules[0], reply.NoWorker, nil
}

// BackupSchedules returns the backup schedules with the state of their volumes, by name.
func (c *Client) BackupSchedules(ctx context.Context) ([]views.BackupSchedule, error) {
	reply, err := listBackups(ctx, c, metapb.BackupsClient.ListBackupSchedules, &metapb.ListBackupSchedulesRequest{})
	return views.Map(reply.GetSchedules(), views.NewBackupSchedule), err
}

// RemoveBackupSchedule removes a schedule and stops its running backups. Its backups stay in the
// repository, and no longer expire.
func (c *Client) RemoveBackupSchedule(ctx context.Context, name string) error {
	_, err := callBackups(ctx, c, metapb.BackupsClient.DeleteBackupSchedule, &metapb.DeleteBackupScheduleRequest{Name: name})
	return err
}

// RunScheduleOptions are the options of RunBackupSchedule.
type RunScheduleOptions struct {
	NoWait   bool
	Progress func(done, volumes uint64) // may be nil
}

// RunBackupSchedule has the cluster back up all volumes of a schedule now. Unless o.NoWait is set,
// it waits until each has had an attempt, and fails if one has failed. The backups continue if the
// context ends.
func (c *Client) RunBackupSchedule(ctx context.Context, name string, o RunScheduleOptions) (none views.BackupSchedule, _ error) {
	if _, err := callBackups(ctx, c, metapb.BackupsClient.RunBackupSchedule, &metapb.RunBackupScheduleRequest{Name: name}); err != nil {
		return none, err
	}
	for {
		status, lacksWorker, err := c.backupSchedule(ctx, name)
		if err != nil {
			return none, err
		}
		if o.Progress != nil {
			o.Progress(status.Volumes-status.Requested, status.Volumes)
		}
		switch view := views.NewBackupSchedule(status); {
		case status.Requested == 0:
			return view, scheduleOutcome(view)
		case lacksWorker:
			return view, Errorf(Unavailable, noWorker)
		case o.NoWait:
			return view, nil
		}
		if err := retry.Sleep(ctx, scheduleInterval); err != nil {
			return none, err
		}
	}
}

// scheduleOutcome returns an error unless everything that a schedule names has been backed up.
func scheduleOutcome(s views.BackupSchedule) error {
	switch {
	case len(s.Failures) > 0:
		return Errorf(Failed, "the backup failed for %d of %s, and the cluster keeps retrying. %s: %s",
			s.Failed, english.Count(s.Volumes, "volume"), s.Failures[0].Volume, s.Failures[0].Error)
	case s.Problem != "":
		return Errorf(Refused, "schedule %s %s", s.Name, s.Problem)
	}
	return nil
}
