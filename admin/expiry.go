package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/schedule"
)

// ExpiryPlan is what schedules will delete because of a change of settings.
type ExpiryPlan struct {
	Backups   []views.Backup
	Snapshots []views.Snapshot
	Unlisted  error // backups may expire, but the repository cannot be read from here
}

// Loss describes what expires; empty: nothing.
func (p *ExpiryPlan) Loss() string {
	switch {
	case p.Unlisted != nil:
		return fmt.Sprintf("The backups that the retention does not keep will be deleted. They cannot be listed: %v.", p.Unlisted)
	case len(p.Backups) > 0:
		return backupLines(p.Backups) + english.Count(len(p.Backups), "backup") + " will expire and be deleted."
	case len(p.Snapshots) == 0:
		return ""
	}
	var text strings.Builder
	for _, s := range p.Snapshots {
		fmt.Fprintf(&text, "  %s\n", views.Printable(s.At()))
	}
	return text.String() + english.Count(len(p.Snapshots), "snapshot") + " will expire and be deleted."
}

// Question returns what to ask before the change; empty: nothing expires.
func (p *ExpiryPlan) Question() string {
	if loss := p.Loss(); loss != "" {
		return loss + " Continue?"
	}
	return ""
}

// PlanBackupSchedule returns the backups that SetBackupSchedule would let expire.
func (c *Client) PlanBackupSchedule(ctx context.Context, name string, o BackupScheduleOptions) (*ExpiryPlan, error) {
	repository, err := c.RegisteredRepository(ctx, o.Repository)
	if err != nil || repository.AppendOnly {
		return &ExpiryPlan{}, err
	}
	schedules, err := schedulesOf(ctx, c, repository.Name)
	if err != nil {
		return nil, err
	}
	before := &metapb.BackupSchedule{Name: name} // it keeps everything
	if i := slices.IndexFunc(schedules, func(s *metapb.BackupSchedule) bool { return s.Name == name }); i >= 0 {
		before = schedules[i]
	} else if c.requireLevel(ctx, fsm.ScheduleIdentityLevel, "a schedule") == nil {
		return &ExpiryPlan{}, nil // it will own no existing backup
	}
	after, keep := proto.CloneOf(before), o.Retention
	after.Hourly, after.Daily, after.Weekly, after.Monthly = keep.Hourly, keep.Daily, keep.Weekly, keep.Monthly
	if after.StartMinute, err = o.startMinute(); err != nil {
		return nil, err
	}
	if policyOf(after).Covers(policyOf(before)) {
		return &ExpiryPlan{}, nil
	}
	return planBackupExpiry(ctx, c, repository.Name, []*metapb.BackupSchedule{before}, []*metapb.BackupSchedule{after})
}

// PlanEndAppendOnly returns the backups that expire when a repository is no longer append-only.
func (c *Client) PlanEndAppendOnly(ctx context.Context, name string) (*ExpiryPlan, error) {
	repository, err := c.RegisteredRepository(ctx, name)
	if err != nil || !repository.AppendOnly {
		return &ExpiryPlan{}, err
	}
	schedules, err := schedulesOf(ctx, c, repository.Name)
	if err != nil || len(schedules) == 0 {
		return &ExpiryPlan{}, err
	}
	return planBackupExpiry(ctx, c, repository.Name, nil, schedules)
}

// planBackupExpiry compares what the schedules of a repository delete before and after a change.
func planBackupExpiry(ctx context.Context, c *Client, repository string, before, after []*metapb.BackupSchedule) (*ExpiryPlan, error) {
	cluster, err := c.BackupClusterID(ctx)
	if err != nil {
		return nil, err
	}
	r, err := c.OpenRegistered(ctx, repository)
	if err != nil {
		return &ExpiryPlan{Unlisted: err}, ctx.Err()
	}
	defer r.Close()
	all, err := r.catalog().Inventory(ctx)
	if err != nil {
		return &ExpiryPlan{Unlisted: err}, ctx.Err()
	}
	anyway, errBefore := expiredUnder(all, before, cluster)
	expired, errAfter := expiredUnder(all, after, cluster)
	known := map[repo.ID]bool{}
	for _, b := range anyway {
		known[b.ID] = true
	}
	expired = slices.DeleteFunc(expired, func(b *repo.Backup) bool { return known[b.ID] })
	return &ExpiryPlan{Backups: views.Map(expired, backupops.View), Unlisted: cmp.Or(errBefore, errAfter)}, ctx.Err()
}

func expiredUnder(all backupops.Inventory, schedules []*metapb.BackupSchedule, cluster string) (list []*repo.Backup, _ error) {
	for _, s := range schedules {
		expired, err := all.Expired(retentionOf(s, cluster))
		if err != nil {
			return nil, err
		}
		list = append(list, expired...)
	}
	return list, nil
}

// PlanSnapshotSchedule returns the snapshots that ScheduleSnapshots would let expire.
func (c *Client) PlanSnapshotSchedule(ctx context.Context, s *views.Schedule, volumes ...string) (*ExpiryPlan, error) {
	p := &ExpiryPlan{}
	if s == nil {
		return p, nil
	}
	for _, volume := range volumes {
		path, err := volumePath(volume)
		if err != nil {
			return nil, err
		}
		err = p.addSnapshots(ctx, c, path, func(kept *fsmpb.Schedule, _ []*fsmpb.Snapshot) {
			kept.Hourly, kept.Daily, kept.Weekly = s.Hourly, s.Daily, s.Weekly
		})
		if err != nil {
			return nil, c.Explain("schedule snapshots of "+path[1:], err)
		}
	}
	return p, nil
}

// PlanUnprotect returns a snapshot if only its protection keeps it from expiring.
func (c *Client) PlanUnprotect(ctx context.Context, snapshot string) (*ExpiryPlan, error) {
	p := &ExpiryPlan{}
	s, err := c.findSnapshot(unconditional(ctx), snapshot)
	if err != nil || !s.Protected || s.Scheduled == 0 || s.VolumeDeleted {
		return p, err
	}
	err = p.addSnapshots(ctx, c, s.Path, func(_ *fsmpb.Schedule, all []*fsmpb.Snapshot) {
		for _, other := range all {
			other.Protected = other.Protected && !bytes.Equal(other.Id, s.Id)
		}
	})
	return p, c.explainSnapshot("unprotect "+snapshot, err)
}

// addSnapshots adds the snapshots of a volume that expire only after a change of its records.
func (p *ExpiryPlan) addSnapshots(ctx context.Context, c *Client, path string, change func(*fsmpb.Schedule, []*fsmpb.Snapshot)) error {
	file, err := c.lookup(unconditional(ctx), path)
	if err != nil || file.GetDirectory() {
		return err
	}
	reply, err := callMeta(unconditional(ctx), c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return err
	}
	listed := slices.DeleteFunc(slices.Clone(reply.Snapshots), (*metapb.Snapshot).GetDeleting)
	all := views.Map(listed, func(s *metapb.Snapshot) *fsmpb.Snapshot {
		return &fsmpb.Snapshot{Id: s.Id, Created: s.CreatedUnix, Scheduled: s.Scheduled, Protected: s.Protected}
	})
	kept, now := &fsmpb.Schedule{Hourly: file.Schedule.GetHourly(), Daily: file.Schedule.GetDaily(), Weekly: file.Schedule.GetWeekly()}, time.Now()
	expires := map[string]bool{}
	anyway := schedule.Expiring(kept, all, now)
	change(kept, all)
	for _, id := range schedule.Expiring(kept, all, now) {
		expires[string(id)] = true
	}
	for _, id := range anyway {
		delete(expires, string(id))
	}
	for _, s := range listed {
		if expires[string(s.Id)] && len(s.Clones) == 0 {
			p.Snapshots = append(p.Snapshots, views.NewSnapshot(s))
		}
	}
	return nil
}
