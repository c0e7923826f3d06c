package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/repo"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
)

const (
	// passDuration is how long the verification of all data takes. It fits in any month.
	passDuration = 27 * 24 * time.Hour
	// minDailyBytes is the lowest rate of that verification, so that a small repository is read
	// sooner and more often.
	minDailyBytes = 256 << 20
	// passCheckpointInterval is how often a job records how far it has read.
	passCheckpointInterval = time.Minute
	// noRetentionInterval is how often a bucket is checked that could lock objects but does not, or
	// that does not reveal whether it does.
	noRetentionInterval = 24 * time.Hour
)

// runVerify renews a repository's object locks and verifies it, as far as either is due.
func (w backupWorker) runVerify(ctx context.Context, spec []byte, progress func(done, total int64)) error {
	job := &metapb.VerifyJob{}
	if err := proto.Unmarshal(spec, job); err != nil {
		return err
	}
	end := &metapb.RecordVerificationRequest{Job: job, Ended: true}
	r, err := w.openRegistered(ctx, job.Repository, job.Bandwidth)
	if worker.IsDeclined(err) {
		return err
	}
	defer r.Close()
	if err == nil && job.RenewLocks {
		err = w.renewLocks(ctx, r, job)
	}
	if r != nil && job.Verify { // even if the renewal has failed
		v := &verification{client: w.Client, r: r, job: job}
		result, checkErr := v.run(ctx, repo.CheckOptions{Pass: v.pass(ctx), Progress: progress})
		if err = cmp.Or(err, checkErr); checkErr == nil {
			end.Pass = v.passAfter(result.Done)
		}
	}
	end.Error = errorText(err)
	return cmp.Or(err, w.recordVerification(ctx, end))
}

func (w backupWorker) renewLocks(ctx context.Context, r *Repository, job *metapb.VerifyJob) error {
	locks := &metapb.RecordVerificationRequest_Locks{}
	switch renewed, err := r.RenewLocks(ctx); {
	case err == nil:
		// The leader's clock decides when the next renewal is due.
		locks.UntilUnix, locks.RenewUnix = renewed.Until.Unix(), job.PlannedUnix+int64(max(time.Until(renewed.Next), time.Hour)/time.Second)
	case !errors.Is(err, objects.ErrNoLock):
		return err
	default: // only a repository that never had locks may be without them
		if known, lookupErr := w.RegisteredRepository(ctx, job.Repository); lookupErr != nil {
			return lookupErr
		} else if !known.LockedUntil.IsZero() {
			return fmt.Errorf("its object locks can no longer be renewed: %w", err)
		}
		if errors.Is(err, objects.ErrNoRetention) || errors.Is(err, objects.ErrLockHidden) { // a renewal without an end makes the cluster report it
			locks.RenewUnix = job.PlannedUnix + int64(noRetentionInterval/time.Second)
		}
	}
	return w.recordVerification(ctx, &metapb.RecordVerificationRequest{Job: job, Locks: locks})
}

func (c *Client) recordVerification(ctx context.Context, part *metapb.RecordVerificationRequest) error {
	_, err := callBackups(ctx, c, metapb.BackupsClient.RecordVerification, part)
	return err
}

// CheckRegistered is Repository.Check for a registered repository. The cluster records the result
// with its volumes, and backs up those again whose last scheduled backup is damaged or missing. If
// it cannot, that is only a warning.
func (c *Client) CheckRegistered(ctx context.Context, r *Repository, o repo.CheckOptions) (views.BackupCheck, error) {
	if r == nil {
		return views.BackupCheck{}, errMissing("repository")
	}
	if r.name == "" {
		return r.Check(ctx, o)
	}
	v := &verification{client: c, r: r, job: &metapb.VerifyJob{Repository: r.name}}
	result, err := v.run(ctx, o)
	if err != nil && v.checked {
		c.notify(Warning, "cannot record the result in the cluster: %v", err)
		err = nil
	}
	if err != nil {
		return views.BackupCheck{}, err
	}
	result.Problems = append(result.Problems, v.vanished...)
	return checkView(result), nil
}

// RecordRenewal reports the result of RenewLocks to the cluster in which the repository is
// registered, if any, so that its warnings about locks end at once. A failure is only a warning.
func (r *Repository) RecordRenewal(ctx context.Context, c *Client, renewed views.BackupLocks) {
	if r.name == "" {
		return
	}
	locks := &metapb.RecordVerificationRequest_Locks{UntilUnix: renewed.Until.Unix(), RenewUnix: renewed.Next.Unix(), Manual: true}
	if err := c.recordVerification(ctx, &metapb.RecordVerificationRequest{Job: &metapb.VerifyJob{Repository: r.name}, Locks: locks}); err != nil {
		c.notify(Warning, "cannot record the renewal in the cluster: %v", err)
	}
}

// RecordDeletion reports deleted backups to the cluster in which the repository is registered, if
// any. A schedule then replaces a volume's last backup at once, instead of after the next
// verification. A failure is only a warning.
func (r *Repository) RecordDeletion(ctx context.Context, c *Client, deleted *DeleteBackupsPlan) {
	if r.name == "" {
		return
	}
	v := &verification{client: c, r: r, job: &metapb.VerifyJob{Repository: r.name}}
	recorded, err := v.recordedBackups(ctx)
	if err == nil {
		found := newBackupCensus(repo.CheckResult{}, views.Map(deleted.backups, func(b *repo.Backup) repo.ID { return b.ID }))
		for _, b := range recorded {
			found.intact[b.Id] = !found.deleted[b.Id]
		}
		verdicts := found.verdicts(recorded, func(*metapb.RecordedBackup) bool { return false })
		err = v.record(ctx, nil, slices.DeleteFunc(verdicts, func(b *metapb.RecordedBackup) bool { return b.Damage == "" }))
	}
	if err != nil {
		c.notify(Warning, "cannot record the deletion in the cluster: %v", err)
	}
}

// verification checks a registered repository, and compares it with the cluster's records.
type verification struct {
	client *Client
	r      *Repository
	job    *metapb.VerifyJob

	checked  bool     // only recording the result is left
	vanished []string // describes the last scheduled backups that do not exist
}

// pass returns the part of the data that is due by the time since the pass began.
func (v *verification) pass(ctx context.Context) *repo.Pass {
	elapsed := time.Unix(v.job.PlannedUnix, 0).Sub(time.Unix(v.job.Pass.GetBeganUnix(), 0))
	recorded := time.Now()
	return &repo.Pass{From: v.job.Pass.GetDone(), To: float64(elapsed) / float64(passDuration), MinBytes: int64(elapsed.Hours() / 24 * minDailyBytes),
		Checkpoint: func(done float64) {
			if time.Since(recorded) >= passCheckpointInterval {
				recorded = time.Now()
				// If this fails, a repeated job only reads some data again.
				_ = v.client.recordVerification(ctx, &metapb.RecordVerificationRequest{Job: v.job, Pass: v.passAfter(done)})
			}
		}}
}

// passAfter returns the job's pass at a position or, at its end, the next pass.
func (v *verification) passAfter(done float64) *metapb.DataPass {
	if done >= 1 {
		return &metapb.DataPass{BeganUnix: v.job.PlannedUnix}
	}
	return &metapb.DataPass{Position: v.job.Pass.GetPosition(), BeganUnix: v.job.Pass.GetBeganUnix(), Done: done}
}

// run reads the records first, so that each recorded backup is older than the check's listing.
func (v *verification) run(ctx context.Context, o repo.CheckOptions) (repo.CheckResult, error) {
	recorded, err := v.recordedBackups(ctx)
	if err != nil {
		return repo.CheckResult{}, err
	}
	result, err := v.r.repo.Check(ctx, o)
	if err != nil {
		return result, backupError(err)
	}
	if err := v.r.decode(ctx, &result, o.Pass == nil); err != nil {
		return result, err
	}
	deleted, err := v.r.repo.Deleted(ctx)
	if err != nil {
		return result, backupError(err)
	}
	v.checked = true
	found := newBackupCensus(result, deleted)
	// A pass covers a volume only if its first backup was complete when the pass began.
	allData := func(b *metapb.RecordedBackup) bool {
		return o.Sample >= 1 || result.Done >= 1 && (v.job.Pass.GetDone() == 0 || b.First <= v.job.Pass.GetPosition())
	}
	verdicts := found.verdicts(recorded, allData)
	v.vanished = found.vanished
	return result, v.record(ctx, found.findings(recorded), verdicts)
}

// record stores the findings, which may be nil, and the verdicts.
func (v *verification) record(ctx context.Context, findings *metapb.RecordVerificationRequest_Findings, verdicts []*metapb.RecordedBackup) error {
	part := &metapb.RecordVerificationRequest{Job: v.job, Findings: findings}
	for part.Findings != nil || len(verdicts) > 0 {
		n := min(len(verdicts), fsm.MaxBackupResults)
		part.Backups, verdicts = verdicts[:n], verdicts[n:]
		if err := v.client.recordVerification(ctx, part); err != nil {
			return err
		}
		part.Findings = nil
	}
	return nil
}

func (v *verification) recordedBackups(ctx context.Context) (all []*metapb.RecordedBackup, _ error) {
	for {
		page, err := callBackups(ctx, v.client, metapb.BackupsClient.ListRecordedBackups,
			&metapb.ListRecordedBackupsRequest{Repository: v.job.Repository, Skip: uint64(len(all))})
		if all = append(all, page.GetBackups()...); err != nil || !page.More {
			return all, err
		}
	}
}

// Descriptions of damage. They name no volume or pack, so that the cluster's status can merge them.
const (
	damagedBackup     = "the last backup is damaged"
	missingBackup     = "the last backup is missing"
	damagedFileBackup = "the last backup of a file is damaged or missing"
)

// backupCensus has what a check has found, by the IDs of backups.
type backupCensus struct {
	result                   repo.CheckResult
	intact, damaged, deleted map[string]bool
	newest                   map[string]int64 // by volume name: the Unix time of the newest intact backup
	vanished                 []string
}

func newBackupCensus(result repo.CheckResult, deleted []repo.ID) *backupCensus {
	c := &backupCensus{result: result, intact: map[string]bool{}, damaged: map[string]bool{}, deleted: map[string]bool{}, newest: map[string]int64{}}
	for _, b := range result.Intact {
		c.intact[b.ID.String()], c.newest[b.Volume] = true, max(c.newest[b.Volume], b.Created.Unix())
	}
	for _, b := range result.Damaged {
		c.damaged[b.ID.String()] = true
	}
	for _, id := range deleted {
		c.deleted[id.String()] = true
	}
	return c
}

func (c *backupCensus) unaccounted(id string) bool {
	return id != "" && !c.intact[id] && !c.damaged[id] && !c.deleted[id]
}

func (c *backupCensus) findings(recorded []*metapb.RecordedBackup) *metapb.RecordVerificationRequest_Findings {
	f := &metapb.RecordVerificationRequest_Findings{Damaged: uint32(len(c.damaged)),
		Vanished: slices.ContainsFunc(recorded, func(b *metapb.RecordedBackup) bool { return c.unaccounted(b.Previous) })}
	if len(c.result.Problems) > 0 {
		f.Problem = strings.ToValidUTF8(c.result.Problems[0], "?")
	} else if n := c.result.Marked; n > 0 { // a store that loses data must not go unnoticed because backups have healed
		f.Problem = english.Count(n, "pack") + " had to be replaced"
	}
	return f
}

// verdicts returns the results for the recorded backups, the damaged ones first. A directory is
// damaged if one of its files is.
func (c *backupCensus) verdicts(recorded []*metapb.RecordedBackup, allData func(*metapb.RecordedBackup) bool) []*metapb.RecordedBackup {
	var damaged, intact []*metapb.RecordedBackup
	incomplete := map[string]bool{}               // the IDs of the backups of directories
	for _, b := range slices.Backward(recorded) { // files follow their directories
		verdict := &metapb.RecordedBackup{Uuid: b.Uuid, Schedule: b.Schedule, Id: b.Id, AllData: allData(b)}
		switch {
		case c.damaged[b.Id]:
			verdict.Damage = damagedBackup
		case incomplete[b.Id]:
			verdict.Damage = damagedFileBackup
		case c.intact[b.Id]:
			intact = append(intact, verdict)
			continue
		case c.deleted[b.Id] && c.newest[b.Volume] > b.TimeUnix: // it has expired since the records were read
			continue
		default:
			verdict.Damage = missingBackup
			if b.Schedule != 0 && !c.deleted[b.Id] {
				c.vanished = append(c.vanished, "backup "+views.Backup{Volume: b.Volume, ID: b.Id}.At()+" is missing")
			}
		}
		if damaged = append(damaged, verdict); b.Directory != nil {
			incomplete[b.Directory.Id] = true
		}
	}
	return append(damaged, intact...)
}
