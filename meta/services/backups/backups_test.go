package backups

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/reason"
	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/jobs"
)

// site is a service on a real state machine. The test plays the dispatcher and the workers. Virtual
// time starts on Saturday, January 1, 2000.
type site struct {
	*fsm.Machine
	t          *testing.T
	service    *Service
	dispatcher *jobs.Dispatcher
	index      uint64
	skew       time.Duration // of the clock by which jobs are planned
}

func (s *site) Key() ([]byte, error)   { return make([]byte, 32), nil }
func (s *site) Jobs() *jobs.Dispatcher { return s.dispatcher }

func (s *site) Propose(_ context.Context, c *fsmpb.Command) (any, error) {
	result := s.ApplyBatch([]*raft.Log{s.entry(c)})[0]
	err, _ := result.(error)
	return result, err
}

func (s *site) entry(c *fsmpb.Command) *raft.Log {
	s.index++
	return &raft.Log{Index: s.index, Type: raft.LogCommand, Data: encode(c)}
}

func (s *site) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func inSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		m, err := fsm.New(filepath.Join(t.TempDir(), "fsm.db"))
		s := &site{Machine: m, t: t}
		s.must(nil, err)
		defer m.Close()
		s.dispatcher = jobs.New(m.View)
		s.service = New(s)
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_Init{Init: &fsmpb.Init{Cluster: "c", ClusterId: make([]byte, 16), Level: fsm.Level}}}))
		s.register(0, false)
		test(s)
	})
}

func (s *site) register(revision uint64, appendOnly bool) {
	s.must(s.service.SetBackupRepository(s.t.Context(), &metapb.SetBackupRepositoryRequest{
		Repository: &metapb.BackupRepository{Name: "r", Id: "1", Location: "/b", Revision: revision, AppendOnly: appendOnly}}))
}

// create creates volumes, and directories for the paths that end with a slash.
func (s *site) create(paths ...string) {
	var entries []*raft.Log
	for _, p := range paths {
		c := &fsmpb.CreateNode{Path: p, Directory: strings.HasSuffix(p, "/")}
		if !c.Directory {
			c.Size = 1 << 20
		}
		entries = append(entries, s.entry(&fsmpb.Command{Command: &fsmpb.Command_Create{Create: c}}))
	}
	for _, result := range s.ApplyBatch(entries) {
		err, _ := result.(error)
		s.must(nil, err)
	}
}

func (s *site) rename(from, to string) {
	var f *fsm.File
	s.must(nil, s.View(func(v *fsm.View) (err error) { f, err = v.Lookup(from); return err }))
	s.must(s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_Rename{Rename: &fsmpb.Rename{
		Folder: f.Node.Parent, Name: f.Node.Name, Id: f.ID, NewFolder: f.Node.Parent, NewName: to}}}))
}

func (s *site) set(schedule *metapb.BackupSchedule, paths ...string) {
	schedule.Name, schedule.Repository, schedule.Paths = "s", "r", paths
	s.must(s.service.SetBackupSchedule(s.t.Context(), &metapb.SetBackupScheduleRequest{Schedule: schedule}))
}

func (s *site) plan() (backups, prunes []jobs.Job) {
	s.must(nil, s.View(func(v *fsm.View) error {
		now := time.Now().Add(s.skew)
		backups, prunes = s.service.dueBackups(v, now), s.service.duePrunes(v, now)
		return nil
	}))
	return backups, prunes
}

// due checks the volumes of the due jobs, in the form "a b+c".
func (s *site) due(want string) (specs []*metapb.BackupJob) {
	s.t.Helper()
	list, _ := s.plan()
	var words []string
	for _, j := range list {
		spec := &metapb.BackupJob{}
		s.must(nil, proto.Unmarshal(j.Spec, spec))
		var names []string
		for _, v := range spec.Volumes {
			names = append(names, v.Volume)
		}
		specs, words = append(specs, spec), append(words, strings.Join(names, "+"))
	}
	if got := strings.Join(words, " "); got != want {
		s.t.Fatalf("at %v: %q are due, want %q", time.Now().UTC(), got, want)
	}
	return specs
}

func (s *site) finish(failure string, specs ...*metapb.BackupJob) {
	for _, spec := range specs {
		for _, v := range spec.Volumes {
			if v.Error = failure; failure == "" {
				v.Id, v.TimeUnix = "id", time.Now().Unix()
			}
		}
		s.must(s.service.RecordBackups(s.t.Context(), &metapb.RecordBackupsRequest{Repository: "r", Run: spec.Run, Outcomes: spec.Volumes}))
	}
}

// run checks the due jobs, and completes them.
func (s *site) run(want string) {
	s.t.Helper()
	s.finish("", s.due(want)...)
	s.due("")
}

func (s *site) conditions(want ...string) {
	s.t.Helper()
	s.plan()
	var list health.List
	s.must(nil, s.View(func(v *fsm.View) error {
		s.service.Conditions(v, func(c health.Condition) { list = append(list, c) })
		return nil
	}))
	var got []string
	for _, c := range list.Together() {
		got = append(got, c.Summary)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("conditions %q, want %q", got, want)
	}
}

// metrics returns the gauges, each with its last label.
func (s *site) metrics() string {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(s.service)
	families, err := registry.Gather()
	s.must(nil, err)
	var words []string
	for _, family := range families {
		for _, m := range family.Metric {
			words = append(words, fmt.Sprintf("%s=%.0f", m.Label[len(m.Label)-1].GetValue(), m.Gauge.GetValue()))
		}
	}
	return strings.Join(words, " ")
}

func TestPeriods(t *testing.T) {
	now := time.Date(2024, 3, 1, 1, 10, 0, 0, time.UTC).In(time.FixedZone("", -5*3600)) // a Friday
	for want, s := range map[string]*fsmpb.BackupSchedule{
		"03-01 01:00 03-01 02:00": {Hourly: 1, Monthly: 1},
		"03-01 00:30 03-01 01:30": {Hourly: 1, StartMinute: 22*60 + 30},
		"02-29 22:00 03-01 22:00": {Daily: 1, StartMinute: 22 * 60},
		"02-26 00:00 03-04 00:00": {Weekly: 1, Monthly: 1},
		"03-01 00:00 04-01 00:00": {Monthly: 1},
		"02-01 02:00 03-01 02:00": {Monthly: 1, StartMinute: 120},
	} {
		if begin, end := period(s, now); begin.Format("01-02 15:04 ")+end.Format("01-02 15:04") != want {
			t.Errorf("%v: %v to %v, want %s", s, begin, end, want)
		}
	}
}

func TestMissedRunsCollapseIntoOneAndAreLate(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/b")
		s.set(&metapb.BackupSchedule{Daily: 7}, "/")
		s.run("a b")
		time.Sleep(day - time.Second)
		s.due("")
		time.Sleep(maxDelay)
		s.finish("", s.due("a b")[0])
		s.conditions()
		time.Sleep(time.Second)
		s.conditions("Volume b is overdue for a backup by schedule s.")
		time.Sleep(30 * day)
		s.run("b a") // the oldest backup first
		s.conditions()
	})
}

func TestAWrongClockCausesOneExtraBackup(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.set(&metapb.BackupSchedule{Hourly: 1}, "/a")
		s.run("a")
		s.skew = -time.Minute // the next leader is still in the previous period
		s.due("")
		s.skew = 3650 * day
		s.run("a")
		s.skew = 0
		s.conditions()
		s.run("a")
		time.Sleep(time.Hour)
		s.run("a")
	})
}

func TestSelectionFollowsPathsAndLabels(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/d/", "/d/e/", "/d/e/a", "/d/b", "/d2/", "/d2/c", "/v")
		s.set(&metapb.BackupSchedule{Daily: 1}, "/d", "/d/e/a", "/v")
		s.run("d/b d/e/a v")
		s.rename("/d/b", "x")
		s.rename("/v", "w")
		s.run("d/x")
		s.conditions("Backup schedule s names path v, which no longer exists.")
		s.create("/v")
		specs := s.due("v")
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_Remove{Remove: &fsmpb.RemoveNode{Path: "/v"}}}))
		s.finish("it was deleted", specs...)
		s.set(&metapb.BackupSchedule{Daily: 1, Labels: []string{"env=prod"}}, "/")
		s.conditions("Backup schedule s selects no volumes.")
		time.Sleep(day)
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_SetLabels{SetLabels: &fsmpb.SetLabels{
			Path: "/d2/c", Set: map[string]string{"env": "prod"}}}}))
		s.conditions()
		time.Sleep(maxDelay)
		s.conditions("Volume d2/c is overdue for a backup by schedule s.")
		s.run("d2/c")
	})
}

func TestARequestToRunNeedsAJobThatBeganAfterIt(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/b")
		s.set(&metapb.BackupSchedule{Daily: 1, Group: true}, "/")
		running := s.due("a+b")
		s.must(s.service.RunBackupSchedule(t.Context(), &metapb.RunBackupScheduleRequest{Name: "s"}))
		s.finish("", running...)
		s.finish("the store is full", s.due("a+b")...)
		s.conditions("Volumes a, b were not backed up by schedule s: the store is full.")
		if got := s.metrics(); got != "s=946684800 damaged=0 due=2 failed=2 late=0 selected=2" {
			t.Error(got)
		}
		s.run("a+b")
		s.conditions()
	})
}

func TestPrunesRunOnlyAfterChanges(t *testing.T) {
	inSite(t, func(s *site) {
		prune := func(want string, result *metapb.RecordPruneRequest) {
			t.Helper()
			result.Job = &metapb.PruneJob{}
			if _, list := s.plan(); len(list) > 0 {
				s.must(nil, proto.Unmarshal(list[0].Spec, result.Job))
				s.must(s.service.RecordPrune(t.Context(), result))
			}
			if got := fmt.Sprint(result.Job.Retention, result.Job.Prune); got != want {
				t.Fatalf("retention and prune: %s, want %s", got, want)
			}
		}
		s.create("/a")
		s.set(&metapb.BackupSchedule{Monthly: 1}, "/")
		prune("false false", &metapb.RecordPruneRequest{})
		s.run("a")
		prune("true false", &metapb.RecordPruneRequest{Error: "access is denied"})
		s.conditions("Backup repository r was not pruned: access is denied.")
		s.register(1, true)
		s.conditions()
		prune("false false", &metapb.RecordPruneRequest{})
		s.register(3, false)
		prune("true false", &metapb.RecordPruneRequest{Retained: true, Deleted: true})
		prune("false true", &metapb.RecordPruneRequest{Pruned: true, Unfinished: true})
		prune("false false", &metapb.RecordPruneRequest{})
		time.Sleep(day)
		prune("false true", &metapb.RecordPruneRequest{Pruned: true})
		time.Sleep(10 * day)
		prune("false false", &metapb.RecordPruneRequest{})
	})
}

func manyVolumes(n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprintf("/v%05d", i))
	}
	return paths
}

func TestTenThousandVolumes(t *testing.T) {
	effort.Slow(t)
	inSite(t, func(s *site) {
		paths := manyVolumes(10_000)
		s.create(paths...)
		s.set(&metapb.BackupSchedule{Daily: 1, Group: true}, "/")
		s.due("")
		s.conditions("Backup schedule s selects 10000 volumes, but a group can have at most 256.")
		s.set(&metapb.BackupSchedule{Daily: 1, Bandwidth: 1 << 20}, "/")
		for i, spec := range s.due(strings.ReplaceAll(strings.Join(paths, " "), "/", ""))[:5] {
			s.finish(fmt.Sprint("error ", i), spec)
		}
		s.conditions("Volume v00000 was not backed up by schedule s: error 0.", "Volume v00001 was not backed up by schedule s: error 1.",
			"Volume v00002 was not backed up by schedule s: error 2.", "Volumes v00003, v00004 were not backed up by schedule s.")
		list, _ := s.plan()
		s.must(nil, s.View(func(v *fsm.View) error {
			if j := list[0]; j.Queue != "s" || backupCanceled(v, j.Key) || !backupCanceled(v, "s/1/group") || !backupCanceled(v, "t/2/group") {
				t.Errorf("%+v", j)
			}
			return nil
		}))
	})
}

func TestNoBackupIsPrunedWhileARecoveryIsUnaccepted(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a")
		s.set(&metapb.BackupSchedule{Monthly: 1}, "/")
		s.run("a")
		expect := func(held bool) {
			t.Helper()
			_, prunes := s.plan()
			s.must(nil, s.View(func(v *fsm.View) error {
				if canceled := pruneCanceled(v, "r"); (len(prunes) == 0) != held || canceled != held {
					t.Errorf("held: %t, but %d prunes are due, and a running one is canceled: %t", held, len(prunes), canceled)
				}
				return nil
			}))
		}
		expect(false)
		begin := &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Begin_{Begin: &fsmpb.ChangeReview_Begin{}}}
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_ChangeReview{ChangeReview: begin}}))
		expect(true)
	})
}

func TestSecretsThatCannotBeDecryptedAreReportedAsLost(t *testing.T) {
	inSite(t, func(s *site) {
		r := &fsmpb.BackupRepository{Name: "foreign", Id: "foreign", Location: "/foreign", Sealed: []byte("under another key")}
		s.must(s.Propose(t.Context(), &fsmpb.Command{Command: &fsmpb.Command_SetBackupRepository{SetBackupRepository: &fsmpb.SetBackupRepository{Repository: r}}}))
		if _, err := s.service.GetBackupAccess(t.Context(), &metapb.GetBackupAccessRequest{Name: r.Name}); !errors.Is(reason.Restore(err), ErrSecretsLost) {
			t.Errorf("got %v", err)
		}
	})
}
