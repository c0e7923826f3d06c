package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/admin/internal/backupops"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
)

// runPrune applies the retention of a repository's schedules and frees space, as far as either is
// due.
func (w backupWorker) runPrune(ctx context.Context, spec []byte, _ func(done, total int64)) error {
	record := &metapb.RecordPruneRequest{Job: &metapb.PruneJob{}}
	if err := proto.Unmarshal(spec, record.Job); err != nil {
		return err
	}
	r, err := w.openRegistered(ctx, record.Job.Repository, 0)
	if worker.IsDeclined(err) {
		return err
	}
	defer r.Close()
	if err == nil && record.Job.Retention {
		err = w.applyRetention(ctx, r, record)
		record.Retained = err == nil
	}
	if r != nil && record.Job.Prune { // even if retention has failed: the store may be full
		result, pruneErr := r.Prune(ctx, repo.PruneOptions{Grace: repo.DefaultGrace})
		record.Pruned, record.Unfinished, err = pruneErr == nil, result.Waiting+result.Locked > 0, cmp.Or(err, pruneErr)
	}
	record.Error = errorText(err)
	_, recordErr := callBackups(ctx, w.Client, metapb.BackupsClient.RecordPrune, record)
	return cmp.Or(err, recordErr)
}

// applyRetention deletes the expired backups of all schedules of a repository. It reads the
// manifests once.
func (w backupWorker) applyRetention(ctx context.Context, r *Repository, record *metapb.RecordPruneRequest) error {
	cluster, err := w.BackupClusterID(ctx)
	if err != nil {
		return err
	}
	schedules, err := schedulesOf(ctx, w.Client, r.name)
	if err != nil || len(schedules) == 0 {
		return err
	}
	all, err := r.catalog().Inventory(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the backups: %w", backupError(err))
	}
	for _, s := range schedules {
		expired, err := all.Expired(retentionOf(s, cluster))
		if len(expired) > 0 {
			if err = w.announceDeletion(ctx, s, record.Job); err == nil {
				record.Deleted, err = true, r.DeleteBackups(ctx, &DeleteBackupsPlan{expired})
			}
		}
		if err != nil {
			return fmt.Errorf("cannot apply the retention of schedule %s: %w", s.Name, err)
		}
	}
	return nil
}

// schedulesOf returns the schedules that back up to a repository.
func schedulesOf(ctx context.Context, c *Client, repository string) (list []*metapb.BackupSchedule, _ error) {
	reply, err := listBackups(ctx, c, metapb.BackupsClient.ListBackupSchedules, &metapb.ListBackupSchedulesRequest{})
	for _, status := range reply.GetSchedules() {
		if status.Schedule.GetRepository() == repository {
			list = append(list, status.Schedule)
		}
	}
	return list, err
}

func policyOf(s *metapb.BackupSchedule) retention.Policy {
	return retention.Policy{Hourly: int(s.Hourly), Daily: int(s.Daily), Weekly: int(s.Weekly), Monthly: int(s.Monthly),
		Delay: time.Duration(s.StartMinute) * time.Minute}
}

// retentionOf applies a schedule's policy to the backups that it has made.
func retentionOf(s *metapb.BackupSchedule, cluster string) backupops.RetentionOptions {
	return backupops.RetentionOptions{Policy: policyOf(s), Schedule: s.Name, Cluster: cluster, Owner: &backupops.Owner{ID: s.Id, Legacy: !s.OwnsById}}
}

// announceDeletion makes a prune due before backups are deleted. If this worker dies afterwards,
// the next attempt finds nothing to delete, and would not know that there is space to free.
//
// It fails if the plan was made for settings that no longer apply. Planning can take minutes, and
// this worker may have been cut off from the leader.
func (w backupWorker) announceDeletion(ctx context.Context, planned *metapb.BackupSchedule, job *metapb.PruneJob) error {
	status, _, err := w.backupSchedule(ctx, planned.Name)
	if err != nil {
		return err
	}
	now := status.Schedule
	repository, err := w.RegisteredRepository(ctx, now.Repository)
	if err != nil {
		return err
	}
	if policyOf(now) != policyOf(planned) || now.Id != planned.Id || now.Repository != planned.Repository || repository.AppendOnly {
		return Errorf(Changed, "its settings were changed meanwhile")
	}
	_, err = callBackups(ctx, w.Client, metapb.BackupsClient.RecordPrune,
		&metapb.RecordPruneRequest{Job: job, Deleted: true, Error: repository.PruneError}) // an earlier error stays until the job ends
	return err
}
