package admin_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"google.golang.org/protobuf/proto"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/s3"
	"pstorage/meta/metapb"
	"pstorage/meta/services/backups"
)

func TestAScheduleRenewsTheObjectLocksOfItsPacks(t *testing.T) {
	cluster, c := withVolume(t, 1)
	server, ctx := s3.Run(t), t.Context()
	check(server.CreateLockedBucket(ctx, "locked"))
	o := admin.RepositoryOptions{Name: "vault", Location: s3.Admin.Location(server.Endpoint, "s3://locked"), Password: []byte("secret")}
	ok(admin.InitRepository(ctx, o))
	ok(c.Register(ctx, admin.Registration{RepositoryOptions: o}))
	writeBlock(t, c, "demo", 0, 1)
	ok(c.SetBackupSchedule(ctx, "nightly", admin.BackupScheduleOptions{Paths: []string{"demo"}, Retention: views.BackupRetention{Daily: 1}}))
	cluster.StartWorker("front")

	var state views.RegisteredRepository
	eventually.Succeeds(t, 2*time.Minute, func() error {
		if state = ok(c.RegisteredRepository(ctx, "vault")); state.LockedUntil.IsZero() {
			return fmt.Errorf("%+v", state)
		}
		return nil
	})
	var locked int64
	for object := range server.Client.ListObjects(ctx, "locked", minio.ListObjectsOptions{Prefix: "packs/", Recursive: true}) {
		_, until, err := server.Client.GetObjectRetention(ctx, "locked", object.Key, "")
		if check(err); until.Before(state.LockedUntil) {
			t.Errorf("%s is locked until %v, and the cluster reports %v", object.Key, until, state.LockedUntil)
		}
		locked += object.Size
	}
	if locked < 4096 {
		t.Errorf("the locked packs have %d bytes, which is less than the volume's data", locked)
	}

	check(server.Client.SetObjectLockConfig(ctx, "locked", nil, nil, nil))
	renew := func(repository string) error {
		spec := ok(proto.Marshal(&metapb.VerifyJob{Repository: repository, RenewLocks: true, PlannedUnix: time.Now().Unix()}))
		return c.BackupHandlers(admin.OpenRepository)[backups.VerifyJobs].Run(ctx, spec, func(int64, int64) {})
	}
	if err := renew("vault"); err == nil || !strings.Contains(err.Error(), "cannot be renewed") {
		t.Errorf("with locks that remain: %v", err)
	}
	for _, object := range []string{"config", "config-copy"} { // new versions have no lock, as if it had ended
		data := ok(io.ReadAll(ok(server.Client.GetObject(ctx, "locked", object, minio.GetObjectOptions{}))))
		check(server.Overwrite(ctx, "locked", object, data))
	}
	if err := renew("vault"); err == nil || !strings.Contains(err.Error(), "can no longer be renewed") {
		t.Errorf("after the locks have ended: %v", err)
	}

	o.Name, o.Location = "open", s3.Admin.Location(server.Endpoint, "s3://locked/open")
	ok(admin.InitRepository(ctx, o))
	ok(c.Register(ctx, admin.Registration{RepositoryOptions: o}))
	check(renew("open"))
	eventually.Succeeds(t, time.Minute, func() error {
		if status := ok(ok(c.Conn()).Meta.Status(ctx, &metapb.StatusRequest{})).String(); !strings.Contains(status, "no default retention") {
			return fmt.Errorf("no condition reports the bucket: %s", status)
		}
		return nil
	})

	check(server.Client.SetObjectLockConfig(ctx, "locked", new(minio.Governance), new(uint(1)), new(minio.Days)))
	r := ok(c.OpenRegistered(ctx, "open"))
	r.RecordRenewal(ctx, c, ok(r.RenewLocks(ctx)))
	if state = ok(c.RegisteredRepository(ctx, "open")); state.LockedUntil.IsZero() {
		t.Errorf("after a manual renewal: %+v", state)
	}
}

func TestABucketThatIsNotMeantToLockRaisesNoWarning(t *testing.T) {
	c, ctx := admintest.Start(t, 0).Admin, t.Context()
	proxy := s3.NewProxy(s3.NewFake())
	endpoint, stop := proxy.Listen()
	defer stop()
	o := admin.RepositoryOptions{Name: "vault", Location: s3.Admin.Location(endpoint, "s3://"+s3.Bucket), Password: []byte("secret")}
	ok(admin.InitRepository(ctx, o))
	ok(c.Register(ctx, admin.Registration{RepositoryOptions: o}))
	var probes atomic.Int32 // the server ignores this query, and sends the object
	proxy.Inject(s3.Always(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Has("retention") {
			probes.Add(1)
		}
		if r.URL.Query().Has("object-lock") {
			s3.Denied(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	}))
	spec := ok(proto.Marshal(&metapb.VerifyJob{Repository: "vault", RenewLocks: true, PlannedUnix: time.Now().Unix()}))
	check(c.BackupHandlers(admin.OpenRepository)[backups.VerifyJobs].Run(ctx, spec, func(int64, int64) {}))
	if n := probes.Load(); n != 1 {
		t.Errorf("%d requests for the lock of an object, want 1", n)
	}
	for _, silenced := range []bool{false, true} {
		r := ok(c.Registration(ctx, "vault"))
		r.NoObjectLock = silenced
		ok(c.Register(ctx, *r))
		eventually.Succeeds(t, time.Minute, func() error {
			if status := ok(ok(c.Conn()).Meta.Status(ctx, &metapb.StatusRequest{})).String(); strings.Contains(status, "backup-not-locked") == silenced {
				return fmt.Errorf("silenced is %v: %s", silenced, status)
			}
			return nil
		})
	}
}

func TestLocksThatTheCredentialsCannotSeeAreReportedUntilTheyCan(t *testing.T) {
	c, ctx := admintest.Start(t, 0).Admin, t.Context()
	proxy := s3.NewProxy(s3.NewFake())
	endpoint, stop := proxy.Listen()
	defer stop()
	o := admin.RepositoryOptions{Name: "vault", Location: s3.Admin.Location(endpoint, "s3://"+s3.Bucket), Password: []byte("secret")}
	ok(admin.InitRepository(ctx, o))
	ok(c.Register(ctx, admin.Registration{RepositoryOptions: o}))
	for _, hidden := range []bool{true, false} {
		proxy.Inject(s3.Always(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			switch query := r.URL.Query(); {
			case !query.Has("object-lock") && !query.Has("retention"):
				next.ServeHTTP(w, r)
			case hidden:
				s3.Denied(w, r, next)
			default:
				s3.Error(http.StatusNotFound, "ObjectLockConfigurationNotFoundError", "")(w, r, next)
			}
		}))
		spec := ok(proto.Marshal(&metapb.VerifyJob{Repository: "vault", RenewLocks: true, PlannedUnix: time.Now().Unix()}))
		check(c.BackupHandlers(admin.OpenRepository)[backups.VerifyJobs].Run(ctx, spec, func(int64, int64) {}))
		eventually.Succeeds(t, time.Minute, func() error {
			if status := ok(ok(c.Conn()).Meta.Status(ctx, &metapb.StatusRequest{})).String(); strings.Contains(status, "backup-not-locked") != hidden {
				return fmt.Errorf("hidden is %v: %s", hidden, status)
			}
			return nil
		})
	}
}
