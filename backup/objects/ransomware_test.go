package objects_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"pstorage/backup/objects"
	"pstorage/backup/repo"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/s3"
)

// testRansomware renews the locks of a repository, destroys it, and reads its earlier state.
func testRansomware(t *testing.T, server *s3.Server) {
	ctx, password, data := t.Context(), []byte("secret"), random(2*repo.BlockSize)
	location := s3.Admin.Location(server.Endpoint, "s3://locked/ransom")
	store := open(t, location)
	r, err := repo.Init(ctx, store, password)
	must(t, err)
	device := block.NewMemory(int64(len(data)))
	blocktest.Must(t, device, blocktest.Write(0, data))
	_, err = r.Create(ctx, repo.Source{Volume: "db", Device: device})
	must(t, err)
	all := []string{"config", "config-copy", "reserve"} // with versioning, SeaweedFS lists the first two out of order
	for _, dir := range []string{"backups/", "packs/", "running/", "trash/"} {
		listed, err := keys(ctx, store, dir)
		must(t, err)
		all = append(all, listed...)
	}
	slices.Sort(all)

	nextWeek := time.Now().AddDate(0, 0, 7).Truncate(time.Second) // a longer lock must not fail the renewal
	must(t, server.Client.PutObjectRetention(ctx, "locked", "ransom/config",
		minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: &nextWeek}))
	renewal, err := r.RenewLocks(ctx)
	if must(t, err); renewal.Objects != len(all)-2 || (time.Until(renewal.Until)-32*time.Hour).Abs() > time.Hour {
		t.Errorf("%+v for %v", renewal, all)
	}
	for _, key := range all {
		_, until, err := server.Client.GetObjectRetention(ctx, "locked", "ransom/"+key, "")
		needed := key != "reserve" && (!strings.HasPrefix(key, "running/") || key == "running/z-end")
		if must(t, err); until.Before(renewal.Until) == needed {
			t.Errorf("%s is locked until %v", key, until)
		}
	}
	_, err = objects.LockerOf(ctx, open(t, s3.Admin.Location(server.Endpoint, "s3://backups")))
	wantError(t, err, objects.ErrNoLock, "default retention")

	location.AsOf = time.Now()
	time.Sleep(time.Until(location.AsOf.Truncate(time.Second).Add(1100 * time.Millisecond))) // the server lists whole seconds
	for _, key := range all {
		if strings.HasPrefix(key, "packs/") {
			must(t, server.Overwrite(ctx, "locked", "ransom/"+key, []byte("pay")))
		} else {
			must(t, store.Delete(ctx, key))
		}
	}
	locker, err := objects.LockerOf(ctx, store)
	must(t, err)
	if err := locker.Extend(ctx, "config", nextWeek); err != nil { // servers differ for a delete marker
		wantError(t, err, objects.ErrNotFound, "")
	}
	wantError(t, locker.Extend(ctx, "never", nextWeek), objects.ErrNotFound, "")

	past := open(t, location)
	wantKeys(t, past, "", all...)
	wantError(t, past.Delete(ctx, "config"), objects.ErrDenied, "read-only")
	r, err = repo.Open(ctx, past, password)
	must(t, err)
	backups, err := r.All(ctx)
	must(t, err)
	var restored []byte
	must(t, r.Read(ctx, backups[0], 0, func(_ int64, p []byte) error { restored = append(restored, p...); return nil }))
	if !bytes.Equal(restored, data) {
		t.Error("the earlier state has other data")
	}
	location.AsOf = time.Now().Add(time.Hour)
	wantKeys(t, open(t, location), "config")
}
