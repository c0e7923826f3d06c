package backups

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/jobs"
)

// dueVerifications returns a job for each repository that needs a verification or new object locks.
// A verification is due after new backups, at the pace of retention, and otherwise once a day.
func (s *Service) dueVerifications(v *fsm.View, now time.Time) (list []jobs.Job) {
	current := s.survey.Load()
	for _, r := range v.BackupRepositories() {
		state, lastBackup := cmp.Or(r.Verification, &fsmpb.Verification{}), r.Pruning.GetRetention().GetRequested()
		spec := s.verifyJob(r)
		if spec == nil || lastBackup == 0 && !s.mayHaveLocks(r) {
			continue
		}
		interval := day
		spec.Verify = spec.Verify && lastBackup > 0
		if spec.Verify && lastBackup > state.Position {
			interval = current.pace(r.Name)
		}
		age := now.Sub(time.Unix(state.Time, 0))
		wrongClock := age < -clockTolerance
		spec.RenewLocks = now.Unix() >= state.Renew || wrongClock
		if locksExpire := state.Renew != 0 && spec.RenewLocks; age < interval && !wrongClock && !locksExpire && state.Error == "" {
			continue
		}
		spec.RenewLocks = spec.RenewLocks || locksUnconfirmed(r) // it may have been set since
		spec.Position, spec.PlannedUnix = v.Applied(), now.Unix()
		spec.Pass = passAt(state.Pass, spec.Position, now)
		list = append(list, jobs.Job{Key: r.Name, Title: "verification of repository " + r.Name, Spec: encode(spec), Pool: r.Name})
	}
	return list
}

// mayHaveLocks reports whether a repository needs its object locks renewed even without a schedule:
// it is known to have object lock, or it is a bucket to which a task has backed up.
func (s *Service) mayHaveLocks(r *fsmpb.BackupRepository) bool {
	return r.Verification.GetLockedUntil() != 0 || locksUnconfirmed(r) || strings.HasPrefix(r.Location, "s3://") && s.tasks.hasUsed(r.Name)
}

// locksUnconfirmed reports whether a repository's bucket has object lock enabled but locks
// nothing, or hides its configuration. A job records that as a next renewal without an end of the
// locks.
func locksUnconfirmed(r *fsmpb.BackupRepository) bool {
	return r.Verification.GetRenew() != 0 && r.Verification.GetLockedUntil() == 0
}

// verifyJob returns the settings of a repository's job, or nil if it needs none. The lowest
// bandwidth limit of its schedules applies.
func (s *Service) verifyJob(r *fsmpb.BackupRepository) (spec *metapb.VerifyJob) {
	if s.mayHaveLocks(r) {
		spec = &metapb.VerifyJob{Repository: r.Name}
	}
	for _, s := range s.survey.Load().schedules {
		if s.Repository != r.Name {
			continue
		}
		spec = cmp.Or(spec, &metapb.VerifyJob{Repository: r.Name})
		spec.Verify = spec.Verify || !s.NoVerify
		if s.Bandwidth > 0 {
			spec.Bandwidth = min(cmp.Or(spec.Bandwidth, s.Bandwidth), s.Bandwidth)
		}
	}
	return spec
}

// passAt returns the pass that a job continues. The first pass is dated back by a day, so that its
// first job reads some data too.
func passAt(p *fsmpb.DataPass, position uint64, now time.Time) *metapb.DataPass {
	out := &metapb.DataPass{Position: cmp.Or(p.GetPosition(), position), BeganUnix: p.GetBegan(), Done: p.GetDone()}
	if p == nil || p.Began > now.Add(clockTolerance).Unix() {
		out.BeganUnix = now.Add(-day).Unix()
	}
	return out
}

func (s *Service) verifyCanceled(v *fsm.View, repository string) bool {
	r, err := v.BackupRepository(repository)
	return err != nil || s.verifyJob(r) == nil
}

// RecordVerification stores a part of the result of a verification job or of a manual check.
func (s *Service) RecordVerification(ctx context.Context, in *metapb.RecordVerificationRequest) (*metapb.BackupsChanged, error) {
	applied, err := s.applied()
	if err != nil {
		return nil, err
	}
	result := &fsmpb.VerificationResult{Ended: in.Ended}
	for _, b := range in.Backups {
		result.Backups = append(result.Backups, &fsmpb.VerificationResult_Backup{Uuid: b.Uuid, Schedule: b.Schedule, Id: b.Id,
			Damage: fsm.BackupText(b.Damage), AllData: b.AllData})
	}
	if f := in.Findings; f != nil {
		result.Findings = &fsmpb.VerificationResult_Findings{Damaged: f.Damaged, Problem: fsm.BackupText(f.Problem), Vanished: f.Vanished}
	}
	if p := in.Pass; p != nil {
		result.Pass = &fsmpb.DataPass{Position: p.Position, Began: p.BeganUnix, Done: p.Done}
	}
	if l := in.Locks; l != nil && (!l.Manual || s.watchesLocks(in.Job.GetRepository())) {
		result.Locks = &fsmpb.VerificationResult_Locks{Until: l.UntilUnix, Renew: l.RenewUnix}
	}
	_, err = s.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordPrune{RecordPrune: &fsmpb.RecordPrune{
		Repository: in.Job.GetRepository(), Position: min(in.Job.GetPosition(), applied), Now: time.Now().Unix(), Present: applied + 1,
		Error: fsm.BackupText(in.Error), Verification: result}}})
	return &metapb.BackupsChanged{}, leader.Status(err)
}

// watchesLocks reports whether jobs look after a repository's locks. The record of a manual renewal
// must not start such jobs, which would extend the locks for ever.
func (s *Service) watchesLocks(repository string) (watches bool) {
	_ = s.leader.View(func(v *fsm.View) error { // the proposal reports a failure
		r, err := v.BackupRepository(repository)
		watches = err == nil && s.mayHaveLocks(r)
		return nil
	})
	return watches
}

func verificationOut(v *fsmpb.Verification) *metapb.RepositoryVerification {
	return &metapb.RepositoryVerification{TimeUnix: v.GetTime(), Error: v.GetError(), DataDone: v.GetPass().GetDone(),
		Damaged: v.GetDamaged(), Problem: v.GetProblem(), LockedUntilUnix: v.GetLockedUntil()}
}

// verification counts the members whose last backup is damaged, and returns the time of the oldest
// among the members' last verifications.
func (s *scheduleState) verification() (damaged uint64, oldest int64) {
	for i, m := range s.members {
		if damaged += count(m.GetDamage() != ""); i == 0 || m.GetVerified() < oldest {
			oldest = m.GetVerified()
		}
	}
	return damaged, oldest
}

func (s *scheduleState) addVerification(v *fsm.View, status *metapb.BackupScheduleStatus) {
	r, _ := v.BackupRepository(s.Repository) // a schedule keeps it from being removed
	status.Damaged, status.VerifiedUnix = s.verification()
	status.DamagedInRepository = r.GetVerification().GetDamaged()
}

// verificationConditions reports a failed verification, and damage that no volume's condition
// shows. Nothing repairs an older backup, so the next backup ends that condition too.
func (out *survey) verificationConditions(r *fsmpb.BackupRepository, add func(health.Condition)) {
	state := r.Verification
	if state == nil {
		return
	}
	if state.Error != "" {
		add(health.Condition{Code: catalog.BackupVerifyFailed, Kind: health.BackupRepository, Object: r.Name,
			What: "{was|were} not verified or locked: " + state.Error})
	}
	shown := slices.ContainsFunc(out.schedules, func(s *scheduleState) bool {
		damaged, _ := s.verification()
		return s.Repository == r.Name && damaged > 0
	})
	if shown || state.Found <= r.Pruning.GetRetention().GetRequested() {
		return
	}
	what := "{has|have} lost a backup that was not deleted"
	if state.Damaged > 0 {
		what = "{has|have} " + english.Count(state.Damaged, "damaged backup")
	} else if state.Problem != "" {
		what = "{was|were} damaged: " + state.Problem
	}
	add(health.Condition{Code: catalog.BackupRepositoryDamaged, Kind: health.BackupRepository, Object: r.Name, What: what,
		Advice: `check the store, and run "pstorage backup check --repo ` + r.Name + `". This warning ends with the next scheduled backup`})
}

// lockCondition reports object locks that are missing, or whose renewal is overdue by a quarter of
// their remaining time, whatever has prevented it.
func lockCondition(r *fsmpb.BackupRepository, add func(health.Condition)) {
	if locksUnconfirmed(r) && !r.NoObjectLock {
		add(health.Condition{Code: catalog.BackupNotLocked, Kind: health.BackupRepository, Object: r.Name,
			What: "{has|have} no confirmed object locks, because the bucket has object lock but no default retention, " +
				"or the credentials cannot read that setting",
			Advice: "set a default retention period, or permit s3:GetBucketObjectLockConfiguration. " +
				"The cluster checks again within a day, and backup renew-locks shows the cause now. " +
				"If the bucket is not meant to lock objects, run backup repo set " + r.Name + " --no-object-lock"})
	}
	until, renew, now := r.Verification.GetLockedUntil(), r.Verification.GetRenew(), time.Now().Unix()
	if until == 0 || now < min(until, renew+(until-renew)/4) {
		return
	}
	verb := "expire"
	if now >= until {
		verb = "expired"
	}
	add(health.Condition{Code: catalog.BackupLocksExpiring, Kind: health.BackupRepository, Object: r.Name,
		What: "{has|have} object locks that were not renewed, and " + verb + " at " + time.Unix(until, 0).UTC().Format(time.DateTime) + " UTC"})
}
