package admin_test

import (
	"bytes"
	"context"
	"iter"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
)

// clockedStore has a clock that a test can advance, and counts the reads of manifests.
type clockedStore struct {
	objects.Store
	ahead     time.Duration
	written   sync.Map // the time of each key
	manifests atomic.Int64
	onDelete  func()
}

func (s *clockedStore) Put(ctx context.Context, key string, data []byte) error {
	s.written.Store(key, time.Now().Add(s.ahead))
	return s.Store.Put(ctx, key, data)
}

func (s *clockedStore) Get(ctx context.Context, key string) ([]byte, error) {
	if strings.HasPrefix(key, "backups/") {
		s.manifests.Add(1)
	}
	return s.Store.Get(ctx, key)
}

func (s *clockedStore) Delete(ctx context.Context, key string) error {
	err := s.Store.Delete(ctx, key)
	if s.onDelete != nil {
		s.onDelete()
	}
	return err
}

func (s *clockedStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for info, err := range s.Store.List(ctx, prefix) {
			if at, known := s.written.Load(info.Key); known {
				info.Modified = at.(time.Time)
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

func (s *clockedStore) packBytes() (total int64) {
	for info, err := range s.Store.List(context.Background(), "packs/") {
		total += ok(info, err).Size
	}
	return total
}

// jobSite runs the jobs of the registered repository r directly, without waiting for the leader.
type jobSite struct {
	*admin.Client
	t        *testing.T
	store    *clockedStore
	repo     *admin.Repository
	records  []*metapb.RecordPruneRequest // that the leader has accepted during the last job
	recorded atomic.Int64                 // outcomes of any kind that were sent to the leader
}

func newJobSite(t *testing.T, cluster *admintest.Cluster) *jobSite {
	s := &jobSite{t: t, store: &clockedStore{Store: objectstest.NewMemory()}}
	intercept := func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		err := invoke(ctx, method, request, reply, cc, o...)
		if strings.Contains(method, "/Record") {
			s.recorded.Add(1)
		}
		if record, is := request.(*metapb.RecordPruneRequest); is && err == nil {
			s.records = append(s.records, record)
		}
		return err
	}
	s.Client = admin.New(admin.Config{Root: t.TempDir(), Dial: func(options ...client.Option) (*admin.Conn, error) {
		return cluster.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(intercept)))...)
	}})
	t.Cleanup(func() { s.Close() })
	o := admin.RepositoryOptions{Name: "r", Location: objects.Location{URL: "s3://b"}, Password: []byte("secret"), Store: s.store}
	s.repo = ok(admin.InitRepository(t.Context(), o))
	ok(s.Register(t.Context(), admin.Registration{RepositoryOptions: o}))
	return s
}

func (s *jobSite) run(ctx context.Context, kind string, spec proto.Message) error {
	s.records = nil
	open := func(context.Context, admin.RepositoryOptions) (*admin.Repository, error) { return s.repo, nil }
	return s.BackupHandlers(open)[kind].Run(ctx, ok(proto.Marshal(spec)), func(_, _ int64) {})
}

func TestScheduledPrunes(t *testing.T) {
	cluster, c := withVolume(t, 1)
	s, ctx := newJobSite(t, cluster), t.Context()
	for i, schedule := range []string{"a", "a", "b", "b"} {
		ok(c.SetBackupSchedule(ctx, schedule, admin.BackupScheduleOptions{Paths: []string{"demo"}, Retention: views.BackupRetention{Monthly: 1}}))
		writeBlock(t, c, "demo", 0, uint64(i+1))
		ok(c.CreateBackups(ctx, s.repo, []string{"demo"}, admin.CreateBackupOptions{Schedule: schedule}))
	}
	retain, prune := &metapb.PruneJob{Repository: "r", Retention: true}, &metapb.PruneJob{Repository: "r", Prune: true}

	doomed, kill := context.WithCancel(ctx)
	defer kill()
	s.store.onDelete = kill
	if err := s.run(doomed, backups.PruneJobs, retain); err == nil || len(s.records) != 1 || !s.records[0].Deleted {
		t.Fatalf("a worker that dies after a deletion must have requested a prune: %v, %v", err, s.records)
	}

	s.store.manifests.Store(0)
	check(s.run(ctx, backups.PruneJobs, retain))
	if read, left := s.store.manifests.Load(), ok(s.repo.Backups(ctx)); read != 3 || len(left) != 2 || left[0].Schedule == left[1].Schedule {
		t.Fatalf("retention read %d manifests of 3, and left %+v", read, left)
	}

	before := s.store.packBytes()
	for _, step := range []struct {
		ahead time.Duration
		freed bool
	}{{repo.DefaultGrace - time.Hour, false}, {repo.DefaultGrace, true}} {
		s.store.ahead = step.ahead
		check(s.run(ctx, backups.PruneJobs, prune))
		if record, after := s.records[0], s.store.packBytes(); !record.Pruned || record.Unfinished == step.freed || (after < before) != step.freed {
			t.Errorf("after %v: %d of %d bytes are left; recorded %v", step.ahead, after, before, record)
		}
	}
	result := ok(s.repo.Check(ctx, repo.CheckOptions{Sample: 1}))
	if len(result.Problems) > 0 || !bytes.Equal(contentsOfBackup(t, s.repo, "demo"), contentsOf(t, c, "demo")) {
		t.Errorf("a retained backup is damaged: %+v", result)
	}
}

// Otherwise the leader would start the job again without a delay.
func TestABackupJobFailsIfItHasMissedAVolume(t *testing.T) {
	cluster, _ := withVolume(t, 1)
	replaced := &metapb.BackupOutcome{Volume: "demo", Uuid: bytes.Repeat([]byte{1}, 16)}
	job := &metapb.BackupJob{Schedule: &metapb.BackupSchedule{Name: "s", Repository: "r"}, Volumes: []*metapb.BackupOutcome{replaced}}
	wantError(t, newJobSite(t, cluster).run(t.Context(), backups.BackupJobs, job), admin.Failed, "renamed")
}

func TestDeletingTheLastScheduledBackupMakesItsVolumeDue(t *testing.T) {
	cluster, c := withVolume(t, 1)
	s, ctx := newJobSite(t, cluster), t.Context()
	ok(c.SetBackupSchedule(ctx, "s", admin.BackupScheduleOptions{Paths: []string{"demo"}, Retention: views.BackupRetention{Monthly: 1}}))
	id := uuid.MustParse(ok(c.Volume(ctx, "demo")).UUID)
	for range 2 {
		check(s.run(ctx, backups.BackupJobs, &metapb.BackupJob{Schedule: &metapb.BackupSchedule{Name: "s", Repository: "r"},
			Volumes: []*metapb.BackupOutcome{{Volume: "demo", Uuid: id[:]}},
			Run:     &metapb.BackupRun{Schedule: 2, Position: math.MaxInt32, PlannedUnix: time.Now().Unix()}}))
	}
	for last, b := range ok(s.repo.Backups(ctx)) {
		plan := ok(s.repo.PlanDeleteBackups(ctx, b.At()))
		check(s.repo.DeleteBackups(ctx, plan))
		s.repo.RecordDeletion(ctx, c, plan)
		if got := ok(c.BackupSchedules(ctx))[0]; got.Damaged != uint64(last) || got.Due != uint64(last) {
			t.Errorf("after %d deletions: %+v", last+1, got)
		}
	}
}
