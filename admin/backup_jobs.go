package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/meta/backups"
	"pstorage/meta/jobs/worker"
	"pstorage/meta/metapb"
)

// backupSlots is how many scheduled backups a host runs at once.
const backupSlots = 2

// BackupHandlers returns the handlers for the jobs of backup schedules, for RunJobs. open is
// OpenRepository, unless the caller provides the stores.
func (c *Client) BackupHandlers(open func(context.Context, RepositoryOptions) (*Repository, error)) map[string]worker.Handler {
	w := backupWorker{c, open}
	return map[string]worker.Handler{
		backups.BackupJobs: {Slots: backupSlots, Run: w.runBackup},
		backups.PruneJobs:  {Slots: 1, Run: w.runPrune},
	}
}

// backupWorker runs jobs. Each job fetches the credentials, so a rotation takes effect at once.
type backupWorker struct {
	*Client
	open func(context.Context, RepositoryOptions) (*Repository, error)
}

func (w backupWorker) openRegistered(ctx context.Context, name string, bandwidth uint64) (*Repository, error) {
	r, err := w.Registration(ctx, name)
	if err != nil {
		return nil, err
	}
	r.Bandwidth = int64(bandwidth)
	return w.open(ctx, r.RepositoryOptions)
}

// runBackup records an outcome for each volume of the job, unless it is stopped.
func (w backupWorker) runBackup(ctx context.Context, spec []byte, progress func(done, total int64)) error {
	job := &metapb.BackupJob{}
	if err := proto.Unmarshal(spec, job); err != nil {
		return err
	}
	results, err := w.backUp(ctx, job, progress)
	if err != nil && ctx.Err() != nil {
		return err
	}
	failure := err // of the job; without one, a volume that is still due would be retried at once
	for _, volume := range job.Volumes {
		result := BackupResult{Volume: volume.Volume, Err: cmp.Or(err, errVolumeReplaced)}
		if i := slices.IndexFunc(results, func(r BackupResult) bool { return r.UUID == views.UUIDText(volume.Uuid) }); i >= 0 {
			result = results[i]
		}
		setOutcome(volume, result)
		failure = cmp.Or(failure, result.Err)
	}
	_, recordErr := callBackups(ctx, w.Client, metapb.BackupsClient.RecordBackups,
		&metapb.RecordBackupsRequest{Repository: job.Schedule.GetRepository(), Run: job.Run, Outcomes: job.Volumes})
	return cmp.Or(failure, recordErr)
}

var errVolumeReplaced = errors.New("the volume was renamed or emptied when its backup began")

func (w backupWorker) backUp(ctx context.Context, job *metapb.BackupJob, progress func(done, total int64)) ([]BackupResult, error) {
	r, err := w.openRegistered(ctx, job.Schedule.GetRepository(), job.Schedule.GetBandwidth())
	if err != nil {
		return nil, err
	}
	names := views.Map(job.Volumes, func(v *metapb.BackupOutcome) string { return NamespacePath(v.Volume) })
	return w.CreateBackups(ctx, r, names, CreateBackupOptions{Schedule: job.Schedule.GetName(), Progress: func(p BackupProgress) {
		progress(int64(p.Index)*p.Size+p.Position, int64(p.Count)*p.Size) // the volumes of a group count equally
	}})
}

// setOutcome leaves the volume's name out of an error, so that the cluster's status can merge the
// failures that have one cause.
func setOutcome(o *metapb.BackupOutcome, result BackupResult) {
	if o.Volume = result.Volume; result.Err != nil {
		o.Error = strings.TrimPrefix(errorText(result.Err), "cannot back up "+result.Volume+": ")
	} else {
		o.Id, o.TimeUnix = result.Backup.ID, result.Backup.Created.Unix()
	}
}

// errorText returns an error's message as valid UTF-8, or "" for nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return strings.ToValidUTF8(err.Error(), "?")
}

// recordBackup stores the result of a manual backup with the volume. A failure to do so is only a
// warning, since the backup does not depend on the record.
func (c *Client) recordBackup(ctx context.Context, r *Repository, result BackupResult) {
	id, err := uuid.Parse(result.UUID)
	if err != nil || ctx.Err() != nil { // the volume was not found, or the user has interrupted the backup
		return
	}
	outcome := &metapb.BackupOutcome{Uuid: id[:]}
	setOutcome(outcome, result)
	if _, err := callBackups(ctx, c, metapb.BackupsClient.RecordBackups, &metapb.RecordBackupsRequest{
		Repository: strings.ToValidUTF8(cmp.Or(r.name, r.location), "?"), Outcomes: []*metapb.BackupOutcome{outcome}}); err != nil {
		c.notify(Warning, "cannot record the last backup of %s in the cluster: %v", result.Volume, err)
	}
}

// runPrune applies the retention of a repository's schedules and frees space, as far as either is
// due.
func (w backupWorker) runPrune(ctx context.Context, spec []byte, _ func(done, total int64)) error {
	record := &metapb.RecordPruneRequest{Job: &metapb.PruneJob{}}
	if err := proto.Unmarshal(spec, record.Job); err != nil {
		return err
	}
	r, err := w.openRegistered(ctx, record.Job.Repository, 0)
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

func (w backupWorker) applyRetention(ctx context.Context, r *Repository, record *metapb.RecordPruneRequest) error {
	cluster, err := w.BackupClusterID(ctx)
	if err != nil {
		return err
	}
	schedules, err := w.BackupSchedules(ctx)
	if err != nil {
		return err
	}
	for _, s := range schedules {
		if s.Repository != r.name {
			continue
		}
		keep := s.Retention
		plan, err := r.PlanRetention(ctx, RetentionOptions{Schedule: s.Name, Cluster: cluster,
			Policy: retention.Policy{Hourly: int(keep.Hourly), Daily: int(keep.Daily), Weekly: int(keep.Weekly), Monthly: int(keep.Monthly)}})
		if err == nil && len(plan.backups) > 0 {
			if err = w.confirmRetention(ctx, s); err == nil {
				record.Deleted, err = true, r.DeleteBackups(ctx, plan)
			}
		}
		if err != nil {
			return fmt.Errorf("cannot apply the retention of schedule %s: %w", s.Name, err)
		}
	}
	return nil
}

// confirmRetention fails if a plan was made for settings that no longer apply. Planning can take
// minutes, and this worker may have been cut off from the leader.
func (w backupWorker) confirmRetention(ctx context.Context, planned views.BackupSchedule) error {
	status, _, err := w.backupSchedule(ctx, planned.Name)
	if err != nil {
		return err
	}
	now := views.NewBackupSchedule(status)
	repository, err := w.RegisteredRepository(ctx, now.Repository)
	if err == nil && (now.Retention != planned.Retention || now.Repository != planned.Repository || repository.AppendOnly) {
		err = Errorf(Changed, "its settings were changed meanwhile")
	}
	return err
}
