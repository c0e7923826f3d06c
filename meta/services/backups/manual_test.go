package backups

import (
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// backUpManually records a manual backup of a volume, which has succeeded if failure is empty.
func (s *site) backUpManually(volume, repository, failure string) {
	var f *fsm.File
	s.must(nil, s.View(func(v *fsm.View) (err error) { f, err = v.Lookup("/" + volume); return err }))
	outcome := &metapb.BackupOutcome{Uuid: f.UUID, Volume: volume, Error: failure}
	if failure == "" {
		outcome.Id, outcome.TimeUnix = "id", time.Now().Unix()
	}
	s.must(s.service.RecordBackups(s.t.Context(), &metapb.RecordBackupsRequest{Repository: repository, Outcomes: []*metapb.BackupOutcome{outcome}}))
}

func TestAFailedManualBackupIsReportedUntilItIsRepeatedOrOld(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.conditions()
		s.backUpManually("a", "/typo", "no repository")
		s.conditions("Volume a was not backed up by backup create to /typo: no repository.")
		s.backUpManually("a", "/nas", "")
		s.conditions()

		s.backUpManually("a", "/nas", "full")
		s.rename("/a", "b")
		s.service = New(s) // of the next leader
		time.Sleep(manualLifetime - time.Second)
		s.conditions("Volume b was not backed up by backup create to /nas: full.")
		time.Sleep(time.Second)
		s.conditions()
	})
}

func TestOnlyAScheduleForTheSameRepositoryMakesUpForAManualBackup(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/b")
		s.backUpManually("a", "r", "full")
		s.backUpManually("b", "offsite", "full")
		s.set(&metapb.BackupSchedule{Daily: 1}, "/")
		s.run("a b")
		s.conditions("Volume b was not backed up by backup create to offsite: full.")
	})
}
