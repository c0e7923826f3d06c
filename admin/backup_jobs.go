package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/internal/stall"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
	"pstorage/meta/services/jobs/worker"
)

const (
	// backupSlots is how many scheduled backups a host runs at once.
	backupSlots = 2
	// BackupTimeout is how long a job that uses a repository may go without progress.
	BackupTimeout = 5 * time.Minute
	// declineTimeout is how long a host waits for a repository to open while other hosts could try.
	declineTimeout = 15 * time.Second
)

// BackupHandlers returns the handlers for the jobs of backup schedules, for RunJobs. open is
// OpenRepository, unless the caller provides the stores.
func (c *Client) BackupHandlers(open func(context.Context, RepositoryOptions) (*Repository, error)) map[string]worker.Handler {
	w := backupWorker{c, open}
	return map[string]worker.Handler{
		backups.BackupJobs: {Slots: backupSlots, Run: w.runBackup, Timeout: BackupTimeout, Stalled: w.recordStall},
		backups.PruneJobs:  {Slots: 1, Run: w.runPrune, Timeout: BackupTimeout},
		backups.VerifyJobs: {Slots: 1, Run: w.runVerify, Timeout: BackupTimeout},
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
	return openOrDecline(ctx, w.open, r.RepositoryOptions)
}

// openOrDecline opens a job's repository. If that fails or hangs, it leaves the job to another
// host, which may have the mount or the route that this one lacks.
func openOrDecline(ctx context.Context, open func(context.Context, RepositoryOptions) (*Repository, error), o RepositoryOptions) (*Repository, error) {
	if !worker.MayDecline(ctx) {
		return open(ctx, o)
	}
	limited, cancel := context.WithTimeoutCause(ctx, declineTimeout, stall.After(declineTimeout))
	defer cancel()
	var r *Repository
	opened := make(chan error, 1)
	go func() { // a call in a hung mount ignores the context
		var err error
		r, err = open(limited, o)
		opened <- err
	}()
	select {
	case err := <-opened:
		return r, worker.Decline(ctx, err)
	case <-limited.Done():
		return nil, worker.Decline(ctx, context.Cause(limited))
	}
}

// runBackup records an outcome for each volume of the job, unless it is stopped.
func (w backupWorker) runBackup(ctx context.Context, spec []byte, progress func(done, total int64)) error {
	job := &metapb.BackupJob{}
	if err := proto.Unmarshal(spec, job); err != nil {
		return err
	}
	results, err := w.backUp(ctx, job, progress)
	if err != nil && ctx.Err() != nil || worker.IsDeclined(err) {
		return err
	}
	return w.recordOutcomes(ctx, job, results, err)
}

// recordStall records a failure for each volume of a job.
func (w backupWorker) recordStall(ctx context.Context, spec []byte, cause error) {
	if job := (&metapb.BackupJob{}); proto.Unmarshal(spec, job) == nil {
		_ = w.recordOutcomes(ctx, job, nil, cause) // the job is reported as stalled in any case
	}
}

// recordOutcomes returns the first failure. err is that of the volumes without a result.
func (w backupWorker) recordOutcomes(ctx context.Context, job *metapb.BackupJob, results []BackupResult, err error) error {
	failure := err // of the job; without one, a volume that is still due would be retried at once
	outcomes := outcomesOfMembers(job, results)
	for _, volume := range job.Volumes {
		result := BackupResult{Volume: volume.Volume, Err: cmp.Or(err, errVolumeReplaced)}
		if i := slices.IndexFunc(results, func(r BackupResult) bool { return r.UUID == views.UUIDText(volume.Uuid) }); i >= 0 {
			result = results[i]
		}
		if backupops.IsListing(volume.Volume) && result.Err != nil { // the cause precedes the directory's own failure
			result.Err = cmp.Or(firstFailure(results, volume.Volume), result.Err)
		}
		setOutcome(volume, result)
		outcomes, failure = append(outcomes, volume), cmp.Or(failure, result.Err)
	}
	for batch := range slices.Chunk(outcomes, fsm.MaxBackupResults) {
		if _, err := callBackups(ctx, w.Client, metapb.BackupsClient.RecordBackups,
			&metapb.RecordBackupsRequest{Repository: job.Schedule.GetRepository(), Run: job.Run, Outcomes: batch}); err != nil {
			return cmp.Or(failure, err)
		}
	}
	return failure
}

// outcomesOfMembers returns the outcomes of the files and volumes that a job has backed up as part
// of a directory.
func outcomesOfMembers(job *metapb.BackupJob, results []BackupResult) (outcomes []*metapb.BackupOutcome) {
	for _, result := range results {
		id, err := uuid.Parse(result.UUID)
		if err == nil && !slices.ContainsFunc(job.Volumes, func(v *metapb.BackupOutcome) bool { return bytes.Equal(v.Uuid, id[:]) }) {
			outcomes = append(outcomes, &metapb.BackupOutcome{Uuid: id[:]})
			setOutcome(outcomes[len(outcomes)-1], result)
		}
	}
	return outcomes
}

func firstFailure(results []BackupResult, directory string) error {
	for _, r := range results {
		if r.Err != nil && fsm.Within(NamespacePath(r.Volume), NamespacePath(directory)) {
			return r.Err
		}
	}
	return nil
}

var errVolumeReplaced = errors.New("the volume was renamed or emptied when its backup began")

func (w backupWorker) backUp(ctx context.Context, job *metapb.BackupJob, progress func(done, total int64)) ([]BackupResult, error) {
	r, err := w.openRegistered(ctx, job.Schedule.GetRepository(), job.Schedule.GetBandwidth())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	names := views.Map(job.Volumes, func(v *metapb.BackupOutcome) string { return NamespacePath(v.Volume) })
	o := CreateBackupOptions{Schedule: job.Schedule.GetName(), scheduleID: job.Run.GetSchedule(), filesOnly: true, paths: true}
	o.Progress = func(p BackupProgress) {
		progress(int64(p.Index)*p.Size+p.Position, int64(p.Count)*p.Size) // the volumes of a group count equally
	}
	for _, v := range job.Volumes {
		if v.Extra {
			o.extra = append(o.extra, v.Volume)
		}
	}
	return w.CreateBackups(ctx, r, names, o)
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
// because their repository could not be used. The cluster then reports the failure. If it is
// unreachable too, nothing is recorded.
func (c *Client) RecordFailedBackups(ctx context.Context, o RepositoryOptions, names, labels []string, cause error) {
	selection, _ := c.selectBackups(ctx, names, CreateBackupOptions{Labels: labels}) // the caller reports the cause instead
	for _, it := range selection.Items {
		c.recordBackup(ctx, cmp.Or(o.Name, o.Location.String()), BackupResult{Volume: it.Name, UUID: it.UUID(), Err: cause})
	}
	for _, directory := range selection.Directories {
		if selection.HasFiles {
			result := BackupResult{Volume: backupops.ListingName(directory), UUID: c.directoryUUID(ctx, directory), Err: cause}
			c.recordBackup(ctx, cmp.Or(o.Name, o.Location.String()), result)
		}
	}
}

// directoryUUID returns the UUID by which backups identify a directory, or "" if it is unknown.
func (c *Client) directoryUUID(ctx context.Context, path string) string {
	cluster, err := callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{})
	if err != nil {
		return ""
	}
	f, err := c.lookup(ctx, path)
	if err != nil || !f.GetDirectory() {
		return ""
	}
	return views.UUIDText(fsm.DirectoryUUID(cluster.GetClusterId(), f.GetIdentity()))
}
