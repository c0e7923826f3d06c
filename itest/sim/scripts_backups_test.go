package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/meta/client"
	"pstorage/meta/services/jobs"
)

// backupSite is a cluster with two workers, a registered repository, and two volumes in a schedule.
type backupSite struct {
	*lineage
	api     *admin.Client
	store   *objectstest.Memory
	repo    *admin.Repository
	volumes []*member
	workers map[string]*backupHost

	stalled  atomic.Bool // uploads wait
	waiting  atomic.Int32
	attempts atomic.Int32 // of backup jobs
	requests atomic.Int32 // of workers to open the repository
}

// backupHost is a worker, and its connection to the store.
type backupHost struct {
	objects.Store
	site *backupSite
	dead atomic.Bool
	stop func()
}

func (h *backupHost) Put(ctx context.Context, key string, data []byte) error {
	h.site.waiting.Add(1)
	defer h.site.waiting.Add(-1)
	for h.site.stalled.Load() && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	if h.dead.Load() {
		return errors.New("the host is dead")
	}
	return h.Store.Put(ctx, key, data)
}

func (s *stage) clientOn(host string) *admin.Client {
	s.net.begin(host)
	return admin.New(admin.Config{Root: s.dir + "/" + host + "-root", DialChunks: s.storeDialer(host),
		Dial: func(...client.Option) (*admin.Conn, error) { return admin.NewConn(s.metaClient(host)) }})
}

func (s *backupSite) startWorker(host string) {
	c, h := s.clientOn(host), &backupHost{Store: s.store, site: s}
	handlers := c.BackupHandlers(func(ctx context.Context, o admin.RepositoryOptions) (*admin.Repository, error) {
		s.requests.Add(1)
		o.Store = h
		return admin.OpenRepository(ctx, o)
	})
	var running sync.WaitGroup // includes the jobs, which RunJobs may abandon
	counted, run := handlers["backup"], handlers["backup"].Run
	counted.Run = func(ctx context.Context, spec []byte, progress func(int64, int64)) error {
		running.Add(1)
		defer running.Done()
		s.attempts.Add(1)
		return run(ctx, spec, progress)
	}
	handlers["backup"] = counted
	ctx, cancel := context.WithCancel(context.Background())
	running.Go(func() { c.RunJobs(ctx, host, handlers) })
	h.stop = func() { cancel(); running.Wait(); _ = c.Close() }
	s.workers[host] = h
}

// withStalledBackup runs a script while the first job of a group schedule is uploading.
func withStalledBackup(script func(s *backupSite, host string)) func(*stage) {
	return withLineage(false, func(l *lineage) {
		time.Sleep(voting)
		ctx := context.Background()
		s := &backupSite{lineage: l, store: objectstest.NewMemory(), workers: map[string]*backupHost{}, volumes: []*member{l.create(), l.create()}}
		s.api = s.clientOn(l.newClientHost(60).name)
		defer s.api.Close()
		o := admin.RepositoryOptions{Name: "r", Location: objects.Location{URL: "s3://b"}, Password: []byte("secret"), Store: s.store}
		var err error
		s.repo, err = admin.InitRepository(ctx, o)
		s.expect(err)
		_, err = s.api.Register(ctx, admin.Registration{RepositoryOptions: o})
		s.expect(err)
		defer func() {
			for _, h := range s.workers {
				h.stop()
			}
		}()
		s.startWorker(l.newClientHost(61).name)
		s.startWorker(l.newClientHost(62).name)
		s.change()
		s.stalled.Store(true)
		_, err = s.api.SetBackupSchedule(ctx, "s", admin.BackupScheduleOptions{Paths: []string{"/a", "/b"}, Group: true,
			Retention: views.BackupRetention{Monthly: 1}})
		s.expect(err)
		s.until("the job uploads", func() bool { return s.waiting.Load() > 0 })
		script(s, s.runningOn())
	})
}

func (s *backupSite) change() {
	for _, m := range s.volumes {
		s.put(m, hotSectors(m.size)[0], blockSectors, false)
		s.write(m)
	}
}

// runningOn returns the host of the running backup job, or "".
func (s *backupSite) runningOn() string {
	list, err := s.api.Jobs(context.Background())
	s.expect(err)
	for _, j := range list.Jobs {
		if j.Kind == "backup" && j.State == "running" {
			return j.Host
		}
	}
	return ""
}

func (s *backupSite) awaitWithin(limit time.Duration, what string, reached func() bool) {
	s.expect(s.await(limit, what, func() string {
		if reached() {
			return ""
		}
		return "not yet"
	}))
}

// complete lets the uploads continue, waits until no job is left, and counts the attempts.
func (s *backupSite) complete(attempts int32) {
	s.stalled.Store(false)
	idle := func() bool {
		schedules, err := s.api.BackupSchedules(context.Background())
		s.expect(err)
		list, err := s.api.Jobs(context.Background())
		s.expect(err)
		return schedules[0].State == "ok" && len(list.Jobs) == 0
	}
	for range 3 { // retention and the prune follow
		s.awaitWithin(2*time.Minute, "all jobs are done", idle)
		time.Sleep(4 * time.Second)
	}
	if got := s.attempts.Load(); got != attempts {
		s.wrong("there were %d attempts, want %d", got, attempts)
	}
}

// verify restores each volume's recorded backup, and compares it with the volume's present data.
func (s *backupSite) verify() {
	ctx := context.Background()
	for _, m := range s.volumes {
		v, err := s.api.Volume(ctx, m.path)
		if s.expect(err); v.LastBackup == nil || v.LastBackup.Error != "" || v.LastBackup.Repository != "r" {
			s.expect(fmt.Errorf("the last backup of %s is %+v", m.path, v.LastBackup))
		}
		restored := s.newMember(m.clone())
		_, err = s.api.RestoreBackup(ctx, s.repo, v.Name+"@"+v.LastBackup.ID, admin.RestoreOptions{To: restored.path})
		s.expect(err)
		s.check(restored)
	}
}

func TestAScheduledBackupSurvivesLeaderChanges(t *testing.T) {
	playLineage(t, 1, withStalledBackup(func(s *backupSite, host string) {
		for range 2 {
			s.killLeader()
			s.until("the new leader has adopted the job", func() bool { return s.runningOn() == host })
		}
		s.complete(1)
		s.verify()

		s.change()
		s.shut(s.volumes[1]) // the job must open this one itself
		_, err := s.api.RunBackupSchedule(context.Background(), "s", admin.RunScheduleOptions{})
		s.expect(err)
		s.complete(2)
		s.verify()
		if all, err := s.repo.Backups(context.Background()); err != nil || len(all) != 4 { // the requested ones displace none
			s.wrong("retention has left %v: %v", all, err)
		}

		before := s.requests.Load()
		s.killLeader()
		if time.Sleep(20 * time.Second); s.requests.Load() != before {
			s.wrong("an idle cluster has opened the repository")
		}
		events, err := s.api.Events(context.Background(), admin.EventFilter{})
		s.expect(err)
		if text := fmt.Sprint(events); strings.Contains(text, "Volume a: ") || !strings.Contains(text, "backup-configured") {
			s.wrong("events: %s", text)
		}
	}))
}

func TestAScheduledBackupMovesWhenItsHostAndTheLeaderDie(t *testing.T) {
	playLineage(t, 1, withStalledBackup(func(s *backupSite, host string) {
		s.workers[host].dead.Store(true)
		s.net.kill(host, true)
		s.change()
		s.killLeader()
		s.complete(2)
		s.verify()
	}))
}

func TestAScheduledBackupThatRunsTwiceRestores(t *testing.T) {
	playLineage(t, 1, withStalledBackup(func(s *backupSite, host string) {
		s.part(host, s.metaNames(), true)
		s.change()
		s.awaitWithin(2*jobs.WorkerTimeout, "both hosts run the job", func() bool { return s.attempts.Load() == 2 })
		s.stalled.Store(false)
		s.until("the second attempt is done", func() bool { return s.runningOn() == "" })
		s.part(host, s.metaNames(), false)
		s.complete(2)
		s.verify()
	}))
}
