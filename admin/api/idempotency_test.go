package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// beforeResponseIsStored returns a server that calls a function between its change and the storing
// of its response.
func (s *site) beforeResponseIsStored(call func()) *API {
	intercept := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		if r, stores := in.(*metapb.CompleteKeyRequest); stores && strings.Contains(string(r.Response), `"status"`) {
			call()
		}
		return invoke(ctx, method, in, out, conn, o...)
	}
	c := admin.New(admin.Config{Root: s.t.TempDir(), Dial: func(options ...client.Option) (*admin.Conn, error) {
		return s.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(intercept)))...)
	}})
	s.t.Cleanup(func() { c.Close() })
	return New(Config{Admin: c})
}

func TestARepeatCanOvertakeTheFirstAttempt(t *testing.T) {
	effort.Slow(t)
	s := newSite(t, 1)
	root := s.administrator()
	root.do(createA)
	root.do(`POST /snapshots {"volume":"a","name":"s"}`)
	root.do(`POST /targets {"name":"t","portals":["127.0.0.1:3260"]}`)
	for i, c := range []struct{ request, matches string }{
		{`POST /volumes/a/resize {"size":2097152}`, "/volumes/a"},
		{`POST /volumes/a/rollback {"snapshot":"s"}`, "/volumes/a"},
		{`POST /volumes/a/clone {"name":"clone"}`, "/volumes/a"},
		{`POST /volumes/a/rename {"name":"b"}`, ""},
		{`POST /volumes/b/rename {"name":"c"}`, "/volumes/b"},
		{`POST /exports {"source":"c"}`, ""},
		{`POST /targets/t/luns {"lun":1,"volume":"clone"}`, "/targets/t"},
	} {
		headers := []string{keyHeader, fmt.Sprint(i)}
		if c.matches != "" {
			headers = append(headers, "If-Match", root.do("GET "+c.matches).etag())
		}
		var repeat response
		first := root.via(s.beforeResponseIsStored(func() { repeat = root.send(c.request, headers...) })).do(c.request, headers...)
		if repeat.Code != first.Code || repeat.Body.String() != first.Body.String() {
			t.Errorf("%s: got %d %s and %d %s", c.request, first.Code, first.Body, repeat.Code, repeat.Body)
		}
		if first.Header().Get(replayedHeader) != "true" || repeat.Header().Get(replayedHeader) != "" {
			t.Errorf("%s: exactly the attempt that finishes last must be marked as a replay", c.request)
		}
	}
}

func TestAResponseThatIsTooLargeToStoreIsStillRepeated(t *testing.T) {
	s := newSite(t, 1)
	root := s.administrator()
	var names []string
	for i := range 16 {
		names = append(names, ok(s.Admin.CreateVolume(t.Context(), fmt.Sprint("v", i), admin.VolumeOptions{Size: 512})).Name)
	}
	labels := views.Labels{}
	for i := range 14 {
		labels[fmt.Sprint("k", i)] = strings.Repeat(`"`, 250)
	}
	body := CreateSnapshotGroupRequest{names, SnapshotSettings{Description: strings.Repeat(`"`, 1000), Labels: labels}}
	request := "POST /snapshot-groups " + string(ok(json.Marshal(body)))
	first, again := root.do(request, keyHeader, "k"), root.do(request, keyHeader, "k")
	if stored := len(ok(json.Marshal(first.Body.String()))); stored <= fsm.MaxResponse {
		t.Fatalf("the response has only %d bytes", stored)
	}
	if again.Code != http.StatusCreated || again.Body.String() != first.Body.String() || len(all[Snapshot](root, "/snapshots?limit=100")) != len(names) {
		t.Errorf("the repeat got %d %.200s", again.Code, again.Body)
	}
}
