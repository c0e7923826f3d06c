package repo

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/backup/objects"
	"pstorage/backup/objects/objectstest"
	"pstorage/blockstore/block"
)

// deletedBucket serves objects that have all been deleted, with the dates of their versions.
type deletedBucket struct {
	data    map[string][]byte
	renewed time.Time // the date of every version
	ceph    bool
}

func (b deletedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !r.URL.Query().Has("versions") {
		if b.ceph {
			w.Header().Set("X-Rgw-Object-Type", "Normal")
		}
		http.ServeContent(w, r, "", b.renewed, strings.NewReader(string(b.data[strings.TrimPrefix(r.URL.Path, "/bucket/")])))
		return
	}
	const entry = "<%s><Key>%s</Key><VersionId>v</VersionId><IsLatest>%t</IsLatest><LastModified>%s</LastModified><Size>%d</Size></%[1]s>"
	fmt.Fprint(w, "<ListVersionsResult>")
	for _, key := range slices.Sorted(maps.Keys(b.data)) {
		fmt.Fprintf(w, entry, "DeleteMarker", key, true, b.renewed.Add(time.Hour).Format(time.RFC3339), 0)
		fmt.Fprintf(w, entry, "Version", key, false, b.renewed.Format(time.RFC3339), len(b.data[key]))
	}
	fmt.Fprint(w, "</ListVersionsResult>")
}

func TestThePastIsFoundWhereARenewalChangesTheDates(t *testing.T) {
	ctx, store, password := t.Context(), objectstest.NewMemory(), []byte("secret")
	then := time.Date(2026, 3, 1, 2, 0, 0, 0, time.UTC)
	r := must(Init(ctx, store, password))
	for volume, created := range map[string]time.Time{"before": then.Add(-time.Hour), "after": then.Add(time.Hour)} {
		must(r.Create(ctx, Source{Volume: volume, Created: created, Device: block.NewMemory(BlockSize)}))
	}
	bucket := deletedBucket{data: map[string][]byte{}, renewed: then.AddDate(0, 0, 1)}
	for info, err := range store.List(ctx, "") {
		bucket.data[info.Key] = must(store.Get(ctx, must(info, err).Key))
	}
	open := func(ceph bool) (*Repository, error) {
		bucket.ceph = ceph
		server := httptest.NewServer(bucket)
		t.Cleanup(server.Close)
		l := objects.Location{URL: "s3://bucket", Endpoint: server.URL, Region: "here", AccessKey: "a", SecretKey: "b", AsOf: then}
		return Open(ctx, must(objects.Open(l)), password)
	}
	if all := must(must(open(true)).All(ctx)); len(all) != 1 || all[0].Volume != "before" {
		t.Errorf("the view has %d backups: %v", len(all), all)
	}
	if _, err := open(false); err == nil {
		t.Error("another server's dates were not trusted")
	}
}
