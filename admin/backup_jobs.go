package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
	"pstorage/meta/services/jobs/worker"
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
func (c *Client) recordBackup(ctx context.Context, repository string, result BackupResult) {
	id, err := uuid.Parse(result.UUID)
	if err != nil || ctx.Err() != nil { // the volume was not found, or the user has interrupted the backup
		return
	}
	outcome := &metapb.BackupOutcome{Uuid: id[:]}
	setOutcome(outcome, result)
	if _, err := callBackups(ctx, c, metapb.BackupsClient.RecordBackups, &metapb.RecordBackupsRequest{
		Repository: strings.ToValidUTF8(repository, "?"), Outcomes: []*metapb.BackupOutcome{outcome}}); err != nil {
		c.notify(Warning, "cannot record the last backup of %s in the cluster: %v", result.Volume, err)
	}
}

// RecordFailedBackups records that the volumes which CreateBackups would select were not backed up,
// because their repository could not be opened. The cluster then reports the failure. If it is
// unreachable too, nothing is recorded.
func (c *Client) RecordFailedBackups(ctx context.Context, o RepositoryOptions, names, labels []string, cause error) {
	if c.requireProvisioning(ctx, "backups") != nil {
		return
	}
	items, _ := c.selectBackups(ctx, names, labels) // the caller reports the cause instead
	for _, it := range items {
		c.recordBackup(ctx, cmp.Or(o.Name, o.Location.String()), BackupResult{Volume: it.Name, UUID: views.NewVolume(it.File).UUID, Err: cause})
	}
}
