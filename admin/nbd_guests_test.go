package admin_test

import (
	"bytes"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func TestAnExportWarnsOfEachHostWhoseGuestsItExcludes(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	var warned string
	a := admin.New(admin.Config{Root: t.TempDir(), Dial: c.Dial, Notify: func(n admin.Notice) {
		if _, host, found := strings.Cut(n.Text, "in use on "); found {
			warned += host[:1]
		}
	}})
	defer a.Close()
	conn := ok(a.Conn())
	id := func(host string) string { return strings.Repeat(host, 32) }
	ok(a.CreateVolume(ctx, "single", admin.VolumeOptions{Size: 1 << 30}))
	ok(a.CreateVolume(ctx, "shared", admin.VolumeOptions{Size: 1 << 30}))
	for _, host := range []string{"a", "b", "c"} {
		ok(conn.Targets.Sync(ctx, &targetpb.SyncRequest{Features: uint32(targetpb.Current), Host: host, HostName: host, HostId: id(host),
			Place: host + "/1", Incarnation: 1}))
		ok(a.Attach(ctx, "shared", admin.AttachOptions{Host: host, HostID: id(host), ReadOnly: host == "b"}))
	}
	users := map[string][]string{"single": {"a"}, "shared": {"a", "b"}}
	for _, test := range []struct {
		volume string
		export admin.NBDExportOptions
		want   string
	}{
		{"single", admin.NBDExportOptions{Hosts: []string{id("a")}}, ""},
		{"single", admin.NBDExportOptions{Hosts: []string{"b"}}, "a"},
		{"shared", admin.NBDExportOptions{Hosts: []string{"a"}}, "b"},
		{"shared", admin.NBDExportOptions{Hosts: []string{"a", id("b")}, Clients: []string{"192.0.2.1", "unix"}}, ""},
		{"shared", admin.NBDExportOptions{Clients: []string{"192.0.2.1"}}, "ab"},
		{"shared", admin.NBDExportOptions{ReadOnly: true}, "a"},
	} {
		for _, host := range users[test.volume] {
			client := &metapb.Client{Id: bytes.Repeat([]byte(host), 16), Incarnation: 1, Host: host, HostId: id(host)}
			_, _ = conn.Meta.Open(ctx, &metapb.OpenRequest{KeepsPromise: true, Client: client, Path: "/" + test.volume, Forwards: true}) // a route is an error
		}
		warned = ""
		if ok(a.ExportNBD(ctx, test.volume, test.export)); warned != test.want {
			t.Errorf("%+v: warned of %q", test, warned)
		}
	}
}

func TestAnExportWarnsIfItHidesAnotherVolume(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	var warned bool
	a := admin.New(admin.Config{Root: t.TempDir(), Dial: c.Dial, Notify: func(n admin.Notice) {
		warned = warned || strings.Contains(n.Text, "hides the volume")
	}})
	defer a.Close()
	ok(a.CreateVolume(ctx, "db", admin.VolumeOptions{Size: 1 << 30}))
	ok(a.CreateVolume(ctx, "web", admin.VolumeOptions{Size: 1 << 30}))
	for name, want := range map[string]bool{"db": false, "unused": false, "web": true} {
		warned = false
		if ok(a.ExportNBD(ctx, "db", admin.NBDExportOptions{Name: name})); warned != want {
			t.Errorf("export as %s: warned %v, want %v", name, warned, want)
		}
	}
}
