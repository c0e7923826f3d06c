package backups

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// verification returns the job that is due, and checks whether there is one.
func (s *site) verification(due bool) *metapb.VerifyJob {
	s.t.Helper()
	s.plan()
	job := &metapb.VerifyJob{}
	s.must(nil, s.View(func(v *fsm.View) error {
		list := s.service.dueVerifications(v, time.Now().Add(s.skew))
		if len(list) > 0 != due {
			s.t.Fatalf("at %v: %d verifications are due", time.Now().UTC(), len(list))
		} else if due {
			return proto.Unmarshal(list[0].Spec, job)
		}
		return nil
	}))
	return job
}

func (s *site) report(part *metapb.RecordVerificationRequest) {
	s.t.Helper()
	s.must(s.service.RecordVerification(s.t.Context(), part))
}

func (s *site) verify() *metapb.VerifyJob {
	s.t.Helper()
	job := s.verification(true)
	s.report(&metapb.RecordVerificationRequest{Job: job, Ended: true, Pass: job.Pass})
	s.verification(false)
	return job
}

func (s *site) recorded() []*metapb.RecordedBackup {
	reply, err := s.service.ListRecordedBackups(s.t.Context(), &metapb.ListRecordedBackupsRequest{Repository: "r"})
	s.must(nil, err)
	return reply.Backups
}

// backUp completes the due jobs with backups of an ID.
func (s *site) backUp(want, id string, files ...*metapb.BackupOutcome) {
	s.t.Helper()
	for _, spec := range s.due(want) {
		outcomes := append(spec.Volumes, files...)
		for _, o := range outcomes {
			o.Id, o.TimeUnix = id+o.Volume, time.Now().Unix()
		}
		s.must(s.service.RecordBackups(s.t.Context(), &metapb.RecordBackupsRequest{Repository: "r", Run: spec.Run, Outcomes: outcomes}))
	}
}

func TestVerificationsFollowBackupsAndRunDaily(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.register(1, true) // append-only
		s.set(&metapb.BackupSchedule{Monthly: 5}, "/")
		s.verification(false)
		s.run("a")
		first := s.verify()
		s.must(s.service.RunBackupSchedule(t.Context(), &metapb.RunBackupScheduleRequest{Name: "s"}))
		s.run("a")
		s.verification(false)
		time.Sleep(5 * retentionPace)
		s.verify()

		time.Sleep(day) // no backup is due
		job := s.verification(true)
		s.report(&metapb.RecordVerificationRequest{Job: job, Pass: &metapb.DataPass{Position: job.Pass.Position, BeganUnix: job.Pass.BeganUnix, Done: 0.5}})
		s.report(&metapb.RecordVerificationRequest{Job: job, Ended: true, Error: "the store is down"})
		s.report(&metapb.RecordVerificationRequest{Job: first, Ended: true, Pass: first.Pass}) // a duplicate of an old job
		s.conditions("Backup repository r was not verified or locked: the store is down.")
		if pass := s.verify().Pass; pass.Done != 0.5 || pass.Position != first.Position || pass.BeganUnix != first.PlannedUnix-24*3600 {
			t.Errorf("the job resumes %v, which %v began", pass, first)
		}
		s.conditions()

		s.set(&metapb.BackupSchedule{Monthly: 5, NoVerify: true}, "/")
		s.report(&metapb.RecordVerificationRequest{Job: job, Locks: &metapb.RecordVerificationRequest_Locks{RenewUnix: time.Now().Unix() + 3600}})
		s.verification(false)
		time.Sleep(time.Hour)
		if job := s.verification(true); job.Verify || !job.RenewLocks {
			t.Errorf("%v", job)
		}
		s.report(&metapb.RecordVerificationRequest{Job: job, Locks: &metapb.RecordVerificationRequest_Locks{}})
		s.skew = -100 * day
		if job := s.verification(true); job.Pass.BeganUnix > job.PlannedUnix {
			t.Errorf("a pass that began in the future would never proceed: %v", job)
		}
	})
}

func TestDamageIsDueUntilTheNextBackup(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/b")
		s.set(&metapb.BackupSchedule{Daily: 7}, "/")
		s.backUp("a b", "1")
		damage := &metapb.RecordVerificationRequest{Job: s.verification(true), Backups: s.recorded(),
			Findings: &metapb.RecordVerificationRequest_Findings{Damaged: 1}}
		damage.Backups[0].Damage = "it is missing"
		s.report(damage)
		s.conditions("Volume a has no usable current backup in repository r: it is missing.")
		s.backUp("a", "2")
		s.report(damage) // late, and about the replaced backup
		s.due("")
		s.conditions()

		s.report(&metapb.RecordVerificationRequest{Job: damage.Job, Findings: &metapb.RecordVerificationRequest_Findings{Damaged: 2}})
		s.conditions("Backup repository r has 2 damaged backups.")
		time.Sleep(day)
		s.backUp("b a", "3")
		s.conditions()
		if b := s.recorded()[0]; b.Id != "3a" || b.Previous != "2a" {
			t.Errorf("%v", b)
		}
	})
}

func TestAFileIsExpectedWithTheBackupOfItsDirectory(t *testing.T) {
	inSite(t, func(s *site) {
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{Folder: fsm.Root, Name: "f", Token: 7}}}))
		file := &metapb.BackupOutcome{Volume: "f"}
		s.must(nil, s.View(func(v *fsm.View) error {
			v.WalkTree("/f", func(e fsm.TreeEntry) bool { file.Uuid = v.UUIDOf(e); return true })
			return nil
		}))
		s.set(&metapb.BackupSchedule{Daily: 7}, "/")
		s.backUp("/", "1", file)
		if list := s.recorded(); len(list) != 2 || list[1].Id != "1f" || list[1].Directory.GetId() != "1/" {
			t.Errorf("%v", list)
		}
		time.Sleep(day)
		s.backUp("/", "2") // the file has become so small that the listing contains it
		if list := s.recorded(); len(list) != 2 || list[1].Directory != nil || list[1].Schedule != 0 {
			t.Errorf("%v", list)
		}
	})
}

func TestBackupsThatHaveNotResumedAreReported(t *testing.T) {
	inSite(t, func(s *site) {
		label := func(c *fsmpb.SetLabels) {
			s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_SetLabels{SetLabels: c}}))
			time.Sleep(time.Second)
		}
		s.create("/a", "/b", "/c")
		s.mirror("/a")
		s.changeMirror(&mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: mirrorID(3)}})
		for _, path := range []string{"/a", "/b"} {
			label(&fsmpb.SetLabels{Path: path, Set: map[string]string{metapb.ScheduleLabel: "nightly"}})
		}
		const rest = " restore or failover; the original schedule was nightly."
		s.conditions("Volume b has no backup schedule after a" + rest)
		s.changeMirror(&mirrorpb.Change{Step: &mirrorpb.Change_Promote_{Promote: &mirrorpb.Change_Promote{}}})
		s.conditions("Volume b has no backup schedule after a" + rest) // the next scan waits
		time.Sleep(time.Second)
		s.conditions("Volumes a, b have no backup schedule after a" + rest)
		s.set(&metapb.BackupSchedule{Daily: 1}, "/a")
		s.conditions("Volume b has no backup schedule after a" + rest)
		label(&fsmpb.SetLabels{Path: "/b", Remove: []string{metapb.ScheduleLabel}})
		s.conditions()
	})
}

func TestObjectLocksAreRenewedWithoutAScheduleAndReportedBeforeTheyExpire(t *testing.T) {
	inSite(t, func(s *site) {
		s.verification(false)
		locks := func() {
			s.report(&metapb.RecordVerificationRequest{Job: &metapb.VerifyJob{Repository: "r", Position: s.index}, Ended: true,
				Locks: &metapb.RecordVerificationRequest_Locks{RenewUnix: time.Now().Add(day).Unix(), UntilUnix: time.Now().Add(5 * day).Unix()}})
		}
		locks()
		time.Sleep(day)
		if job := s.verification(true); job.Verify || !job.RenewLocks {
			t.Errorf("%v", job)
		}
		s.conditions()
		time.Sleep(day)
		s.conditions("Backup repository r has object locks that were not renewed, and expire at 2000-01-06 00:00:00 UTC.")
		locks()
		s.conditions()
	})
}

func TestABucketWithObjectLockButNoRetentionIsReported(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.set(&metapb.BackupSchedule{Monthly: 5}, "/")
		s.run("a")
		locks := &metapb.RecordVerificationRequest_Locks{RenewUnix: time.Now().Add(day).Unix()}
		s.report(&metapb.RecordVerificationRequest{Job: s.verification(true), Ended: true, Locks: locks})
		s.verification(false)
		s.conditions("Backup repository r has no confirmed object locks, because the bucket has object lock but no default retention, " +
			"or the credentials cannot read that setting.")

		s.must(s.service.RunBackupSchedule(t.Context(), &metapb.RunBackupScheduleRequest{Name: "s"}))
		s.run("a")
		time.Sleep(5 * retentionPace)
		job := s.verification(true)
		if !job.RenewLocks {
			t.Errorf("the job after a backup does not check the bucket again: %v", job)
		}
		locks.UntilUnix = time.Now().Add(4 * day).Unix()
		s.report(&metapb.RecordVerificationRequest{Job: job, Ended: true, Locks: locks})
		s.conditions()
	})
}

func TestADirectoryIsStillBackedUpAfterItsLastFileIsGone(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/vms/", "/vms/db", "/vms/empty/")
		s.set(&metapb.BackupSchedule{Daily: 7}, "/vms")
		s.run("vms/db vms/")
		s.create("/vms/empty/v")
		time.Sleep(day)
		s.run("vms/empty/v vms/ vms/db")
	})
}

func TestAManualRenewalCountsOnlyForLocksThatJobsWatch(t *testing.T) {
	inSite(t, func(s *site) {
		manual := &metapb.RecordVerificationRequest{Job: &metapb.VerifyJob{Repository: "r"},
			Locks: &metapb.RecordVerificationRequest_Locks{RenewUnix: time.Now().Add(day).Unix(), UntilUnix: time.Now().Add(5 * day).Unix(), Manual: true}}
		s.report(manual)
		s.skew = 2 * day
		s.verification(false)

		s.skew = 0
		s.report(&metapb.RecordVerificationRequest{Job: &metapb.VerifyJob{Repository: "r"},
			Locks: &metapb.RecordVerificationRequest_Locks{RenewUnix: time.Now().Add(day).Unix()}})
		s.report(manual)
		s.conditions()
	})
}
