package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
)

func TestAListDescribesAVolumeLikeALookup(t *testing.T) {
	s := newSite(t, 1)
	root := s.administrator()
	root.do(`POST /directories {"name":"d","max_iops":100}`)
	root.do(`POST /volumes {"name":"d/v","size":512,"labels":{"k":"v"},"tier":1}`)
	root.do(`POST /snapshots {"volume":"d/v","name":"s"}`)
	ok(s.Admin.Clone(t.Context(), "d/v@s", []string{"d/a", "b"}, nil))
	for _, listed := range all[Volume](root, "/volumes?limit=10") {
		got := decode[Volume](root.do("GET /volumes/" + listed.UUID))
		if got.Status = listed.Status; !reflect.DeepEqual(got, listed) { // the leader judges new volumes at any moment
			t.Errorf("listed as %+v, but looked up as %+v", listed, got)
		}
	}
	for _, v := range ok(s.Admin.ListVolumes(t.Context(), "d", admin.ListOptions{Brief: true})) {
		if v.Revision != 0 || len(v.Conditions) > 0 && v.Conditions[0].Advice != "" {
			t.Errorf("a brief list has the expensive parts: %+v", v)
		}
	}
}

// BenchmarkFullPage measures both the API and the leader for the largest page of clones.
func BenchmarkFullPage(b *testing.B) {
	c, ctx := admintest.Start(b, 1).Admin, b.Context()
	ok(c.CreateVolume(ctx, "template", admin.VolumeOptions{Size: 1 << 20}))
	ok(c.TakeSnapshots(ctx, []string{"template"}, admin.SnapshotOptions{Name: "base"}))
	names := make([]string, 2000)
	for i := range names {
		names[i] = fmt.Sprint("v", i)
	}
	ok(c.CreateClones(ctx, "template@base", names, admin.CloneOptions{Labels: views.Labels{"group": "1"}}))
	secret, _, err := c.CreateAPIToken(ctx, "reader", admin.APITokenOptions{Role: admin.RoleViewer})
	if err != nil {
		b.Fatal(err)
	}
	a, r := New(Config{Admin: c}), httptest.NewRequest(http.MethodGet, "https://test"+Prefix+"/volumes?limit=1000", nil)
	r.Header.Set("Authorization", "Bearer "+secret)
	b.ReportAllocs()
	for b.Loop() {
		w := httptest.NewRecorder()
		if a.ServeHTTP(w, r); w.Code != http.StatusOK {
			b.Fatal(w.Body)
		}
	}
}
