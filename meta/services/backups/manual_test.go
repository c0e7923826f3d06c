package backups

import (
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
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

func TestABackupMakesUpForAFailureFromBeforeItsRepositoryWasRegistered(t *testing.T) {
	inSite(t, func(s *site) {
		var location string
		s.must(nil, s.View(func(v *fsm.View) error { location = v.BackupRepositories()[0].Location; return nil }))
		s.create("/a")
		s.backUpManually("a", location, "full")
		s.set(&metapb.BackupSchedule{Daily: 1}, "/")
		s.run("a")
		s.conditions()
	})
}

// task starts a backup task, and gives it a state.
func (s *site) task(path, repository string, state fsmpb.Task_State, failure string) {
	started, err := s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_StartTask{StartTask: &fsmpb.StartTask{
		Kind: fsm.TaskBackup, Path: path, Repository: repository, Now: time.Now().Unix()}}})
	s.must(nil, err)
	s.must(s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_UpdateTask{UpdateTask: &fsmpb.UpdateTask{
		Id: started.(*fsmpb.Task).Id, State: state, Error: failure, Now: time.Now().Unix()}}}))
}

func TestAFailedOrOverdueBackupTaskIsReported(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/d/", "/d/x", "/d/y")
		s.task("/a", "r", fsmpb.Task_FAILED, "not mounted")
		s.task("/a", "offsite", fsmpb.Task_SUCCEEDED, "")
		s.conditions("Volume a was not backed up by a task to r: not mounted.")
		s.task("/a", "r", fsmpb.Task_SUCCEEDED, "")
		s.conditions()

		s.task("/d", "r", fsmpb.Task_FAILED, "full")
		s.backUpManually("d/x", "r", "")
		s.conditions("Volume d was not backed up by a task to r: full.")
		s.backUpManually("d/y", "r", "")
		s.conditions()

		s.task("/a", "r", fsmpb.Task_RUNNING, "")
		s.task("/d", "r", fsmpb.Task_RUNNING, "down")
		s.conditions()
		time.Sleep(maxDelay)
		s.conditions("Volume d was not backed up by a task to r: down.", "Volume a is overdue for a backup by task 5.")
	})
}

func TestAManualBackupElsewhereHidesNoFailureOfARegisteredRepository(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.backUpManually("a", "r", "full")
		s.backUpManually("a", "/nas", "")
		s.conditions("Volume a was not backed up by backup create to r: full.")
		s.backUpManually("a", "r", "")
		s.conditions()
	})
}

func TestAManualBackupElsewhereHidesNoFailureOfALocationThatHasWorked(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.backUpManually("a", "/offsite", "")
		s.backUpManually("a", "/nas", "")
		s.backUpManually("a", "/offsite", "not mounted")
		s.backUpManually("a", "/nas", "")
		s.conditions("Volume a was not backed up by backup create to /offsite: not mounted.")
		s.backUpManually("a", "/offsite", "")
		s.conditions()
	})
}

func TestTheManualFailuresOfTwoRepositoriesEndSeparately(t *testing.T) {
	const first, second = "Volume a was not backed up by backup create to r: full.", "Volume a was not backed up by backup create to /nas: down."
	inSite(t, func(s *site) {
		s.create("/a")
		s.backUpManually("a", "r", "full")
		s.backUpManually("a", "/nas", "down")
		s.backUpManually("a", "/nas", "")
		s.conditions(first)

		time.Sleep(day)
		s.backUpManually("a", "/nas", "down")
		s.backUpManually("a", "/nas", "down")
		s.service = New(s) // of the next leader
		s.conditions(first, second)
		time.Sleep(manualLifetime - day)
		s.conditions(second)
	})
}
