package objects_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/backup/objects"
)

func TestALockIsFoundEvenIfTheConfigurationIsHidden(t *testing.T) {
	ends := map[string]time.Time{"/bucket/locked": time.Now().Add(time.Hour), "/bucket/expired": time.Now().Add(-time.Hour)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if end, known := ends[r.URL.Path]; known && r.URL.Query().Has("retention") {
			fmt.Fprintf(w, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>", end.UTC().Format(time.RFC3339))
			return
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AccessDenied</Code></Error>")
	}))
	defer server.Close()
	store, err := objects.Open(objects.Location{URL: "s3://bucket", Endpoint: server.URL, Region: "test", AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := objects.LockerOf(t.Context(), store); !errors.Is(err, objects.ErrNoLock) {
		t.Error(err)
	}
	for key, want := range map[string]bool{"locked": true, "expired": false, "hidden": false} {
		if objects.IsLocked(t.Context(), objects.Limit(store, 1<<20), key) != want {
			t.Errorf("%s: want %v", key, want)
		}
	}
}

func TestATruncatedLockConfigurationIsRequestedAgain(t *testing.T) {
	const config = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>" +
		"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>3</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			fmt.Fprint(w, config[:len(config)/2])
		} else {
			fmt.Fprint(w, config)
		}
	}))
	defer server.Close()
	store, err := objects.Open(objects.Location{URL: "s3://bucket", Endpoint: server.URL, Region: "test", AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	if l, err := objects.LockerOf(t.Context(), store); err != nil || l.Period() != 72*time.Hour {
		t.Error(l, err)
	}
}
