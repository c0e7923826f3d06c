package admin_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/s3"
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
}
