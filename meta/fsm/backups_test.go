package fsm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

func registering(name, id string, revision uint64) *fsmpb.SetBackupRepository {
	return &fsmpb.SetBackupRepository{Revision: revision, Repository: &fsmpb.BackupRepository{Name: name, Id: id, Location: "/b", Sealed: []byte{1}}}
}

func scheduling(name, repository string, paths ...string) *fsmpb.SetBackupSchedule {
	return &fsmpb.SetBackupSchedule{Schedule: &fsmpb.BackupSchedule{Name: name, Repository: repository, Paths: paths, Daily: 7}}
}

// recording returns the result of a job at a position, which is also its time. An empty ID is a
// failure.
func recording(f *File, schedule, position uint64, id string) *fsmpb.RecordBackups {
	r := &fsmpb.RecordBackups_Result{Uuid: f.UUID, Volume: f.Path[1:], Id: id, Time: int64(position)}
	if id == "" {
		r.Error = "no\nspace"
	}
	return &fsmpb.RecordBackups{Repository: "r", Schedule: schedule, Position: position, Planned: int64(position), Now: 1000, Present: position + 1,
		Results: []*fsmpb.RecordBackups_Result{r}}
}

// scheduled has volume /v in schedule s, whose ID is 2, and repository r.
func scheduled(t *testing.T) (*bench, *File) {
	b, _ := snapped(t)
	mustDo(t, b, registering("r", "1", 0))
	mustDo(t, b, scheduling("s", "r", "/v"))
	return b, b.lookup(t, "/v")
}

func (b *bench) backupSchedule(t *testing.T) (s *fsmpb.BackupSchedule) {
	b.view(t, func(v *View) (err error) { s, err = v.BackupSchedule("s"); return err })
	return s
}

func TestBackupsWaitForTheirLevel(t *testing.T) {
	b := requestBench(t, backupLevel-1)
	for _, c := range []any{registering("r", "1", 0), &fsmpb.DeleteBackupRepository{}, scheduling("s", "r", "/"), &fsmpb.DeleteBackupSchedule{},
		&fsmpb.RunBackupSchedule{}, &fsmpb.RecordBackups{}, &fsmpb.RecordPrune{}} {
		b.refused(t, c, ErrLevel)
	}
}

func TestVerificationWaitsForItsLevel(t *testing.T) {
	b := requestBench(t, verificationLevel-1)
	for _, c := range []any{&fsmpb.CreateNode{Path: "/old", Size: 1 << 20}, registering("r", "1", 0), scheduling("s", "r", "/old")} {
		mustDo(t, b, c)
	}
	mustDo(t, b, recording(b.lookup(t, "/old"), 2, 10, "a"))
	if n := b.lookup(t, "/old").Node; len(n.Backups.Scheduled) != 1 || messageLevel(n.Backups.ProtoReflect()) > 0 {
		t.Errorf("an older member would store something other than %v", n.Backups)
	}
	b.refused(t, &fsmpb.RecordPrune{Repository: "r", Verification: &fsmpb.VerificationResult{}}, ErrLevel)
}

func TestARepositoryKeepsItsIdentity(t *testing.T) {
	b, _ := scheduled(t)
	b.refused(t, registering("r", "2", 0), ErrExists)
	b.refused(t, registering("twin", "1", 0), ErrExists)
	b.refused(t, registering("r", "2", 1), ErrInvalid)
	b.refused(t, registering("other", "1", 1), ErrUnknownRepository)
	b.refused(t, registering("a/b", "2", 0), ErrInvalid)
	b.refused(t, &fsmpb.SetBackupRepository{}, ErrInvalid)
	mustDo(t, b, registering("r", "1", 1))
	b.refused(t, registering("r", "1", 1), ErrRevision) // a concurrent rotation
	b.refused(t, &fsmpb.DeleteBackupRepository{Name: "r"}, ErrInUse)
	mustDo(t, b, &fsmpb.DeleteBackupSchedule{Name: "s"})
	mustDo(t, b, &fsmpb.DeleteBackupRepository{Name: "r"})
	for i := range MaxBackupRepositories {
		mustDo(t, b, registering(fmt.Sprint(i), fmt.Sprint(i), 0))
	}
	b.refused(t, registering("r", "r", 0), ErrInvalid)
}

func TestBackupSchedulesAreChecked(t *testing.T) {
	b, _ := scheduled(t)
	b.refused(t, scheduling("t", "missing", "/v"), ErrUnknownRepository)
	b.refused(t, scheduling("t", "r", "/missing"), ErrNotFound)
	b.refused(t, &fsmpb.SetBackupSchedule{}, ErrInvalid)
	b.refused(t, &fsmpb.RunBackupSchedule{Name: "t"}, ErrUnknownSchedule)
	for _, change := range []*fsmpb.BackupSchedule{{Name: "-"}, {Hourly: MaxRetainedBackups + 1}, {StartMinute: minutesPerDay},
		{Labels: []string{"=x"}}, {Bandwidth: 1 << 63}, {Paths: make([]string, MaxSchedulePaths)}} {
		c := scheduling("t", "r", "/v")
		proto.Merge(c.Schedule, change)
		b.refused(t, c, ErrInvalid)
	}
}

func TestAScheduleKeepsItsIDUntilItsRepositoryChanges(t *testing.T) {
	b, _ := scheduled(t)
	mustDo(t, b, &fsmpb.CreateNode{Path: "/d", Directory: true})
	mustDo(t, b, scheduling("s", "r", "/v", "/d/", "/d"))
	mustDo(t, b, &fsmpb.RunBackupSchedule{Name: "s", Position: 9})
	mustDo(t, b, &fsmpb.RemoveNode{Path: "/d"})
	mustDo(t, b, scheduling("s", "r", "/v", "/d")) // a path that has disappeared does not prevent other changes
	if s := b.backupSchedule(t); s.Id != 2 || s.Requested != 9 || strings.Join(s.Paths, " ") != "/d /v" {
		t.Error(s)
	}
	mustDo(t, b, registering("other", "2", 0))
	mustDo(t, b, scheduling("s", "other", "/v"))
	if s := b.backupSchedule(t); s.Id == 2 {
		t.Error(s)
	}
}

func TestLateResultsDoNotReplaceNewerOnes(t *testing.T) {
	b, f := scheduled(t)
	for i, step := range []struct {
		c    *fsmpb.RecordBackups
		want string // ID and error of the volume; position and error in the schedule
	}{
		{recording(f, 2, 10, ""), ",no space,0,no space"},
		{recording(f, 2, 20, "a"), "a,,20,"},
		{recording(f, 2, 20, ""), "a,,20,"}, // the same job on a host that was cut off
		{recording(f, 2, 15, "b"), "a,,20,"},
		{recording(f, 2, 30, ""), "a,no space,20,no space"},
		{recording(f, 0, 5, "c"), "a,,20,no space"},    // a manual backup of an old snapshot
		{recording(f, 0, 5000, "d"), "d,,20,no space"}, // dated in the future
		{recording(f, 2, 40, "e"), "e,,40,"},
	} {
		mustDo(t, b, step.c)
		n := b.lookup(t, "/v").Node
		s := ScheduledBackupOf(n, 2)
		if got := fmt.Sprintf("%s,%s,%d,%s", n.Backups.Id, n.Backups.Error, s.Position, s.Error); got != step.want {
			t.Errorf("step %d: %s, want %s", i, got, step.want)
		}
	}
	mustDo(t, b, &fsmpb.DeleteBackupSchedule{Name: "s"})
	mustDo(t, b, recording(f, 2, 50, "f"))
	mustDo(t, b, recording(&File{UUID: alice, Path: "/deleted"}, 2, 50, "f"))
	if got := b.lookup(t, "/v"); got.Node.Backups.Id != "f" || len(got.Node.Backups.Scheduled) != 0 || got.Revision() != f.Revision() {
		t.Error(got.Node.Backups)
	}
	b.refused(t, &fsmpb.RecordBackups{Results: []*fsmpb.RecordBackups_Result{{Uuid: f.UUID}}}, ErrInvalid)
	b.check(t)
}

func TestTheLastBackupSurvivesARollbackButIsNotCloned(t *testing.T) {
	b, f := scheduled(t)
	mustDo(t, b, recording(f, 2, 10, "a"))
	if clone := b.clone(t, 1, "/c"); clone.Node.Backups != nil {
		t.Error(clone.Node.Backups)
	}
	if now := b.switchTo(t, f, 1); now.ID == f.ID || now.Node.Backups.GetId() != "a" {
		t.Error(now.Node.Backups)
	}
}

func TestTheFormatOfBackupsIsStable(t *testing.T) {
	b, f := scheduled(t)
	for _, c := range []any{recording(f, 2, 10, "a"), recording(f, 2, 20, ""), &fsmpb.RunBackupSchedule{Name: "s", Position: 30},
		&fsmpb.RecordPrune{Repository: "r", Position: 11, Present: 12, Now: 5, Retained: true, Deleted: true},
		&fsmpb.RecordPrune{Repository: "r", Position: 12, Present: 13, Now: 6, Pruned: true, Unfinished: true},
		&fsmpb.RecordPrune{Repository: "r", Position: 14, Present: 15, Now: 7, Verification: &fsmpb.VerificationResult{Ended: true,
			Backups:  []*fsmpb.VerificationResult_Backup{{Uuid: f.UUID, Schedule: 2, Id: "a", AllData: true}},
			Findings: &fsmpb.VerificationResult_Findings{Damaged: 1, Problem: "p"}, Pass: &fsmpb.DataPass{Position: 14, Began: 3, Done: 0.5},
			Locks: &fsmpb.VerificationResult_Locks{Until: 9, Renew: 8}}},
		registering("r", "1", 1),
	} {
		mustDo(t, b, c)
	}
	restored := newBench(t)
	b.copyTo(t, restored)
	restored.check(t)
	d := restored.dump()["cluster"]
	volume, _ := proto.Marshal(restored.lookup(t, "/v").Node.Backups)
	have := fmt.Sprintf("repository %x\nschedule %x\ncounter %x\nvolume %x\n", d["backup-repository/r"], d["backup-schedule/s"], d["last-backup"], volume)
	const golden = "testdata/backups.golden"
	if *update {
		if err := os.WriteFile(golden, []byte(have), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(golden); err != nil || have != string(want) {
		t.Errorf("have:\n%swant:\n%s%v", have, want, err)
	}
}
