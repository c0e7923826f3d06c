package cli

import (
	"os"
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestAPathInAMountUsesTheMountsServers(t *testing.T) {
	root := t.TempDir()
	newApp := func(servers ...string) *app {
		return &app{servers: servers, env: func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }}
	}
	mounts := []*mountinfo.Info{
		{Mountpoint: "/mnt/a", Source: "pstorage://pcs1", Minor: 50},
		{Mountpoint: "/vz/private", Source: "pstorage://pcs1", Minor: 50, Root: "/private"},
	}
	record := func(servers ...string) {
		t.Helper()
		a := newApp(servers...)
		a.cluster = "pcs1"
		if err := os.MkdirAll(a.mountState("/mnt/a"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := a.recordMountServers(a.mountState("/mnt/a")); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(a *app, want ...string) {
		t.Helper()
		if !a.useMount(mounts, *mounts[1]) || a.cluster != "pcs1" || !slices.Equal(a.servers, want) {
			t.Errorf("cluster %q at %q, want pcs1 at %q", a.cluster, a.servers, want)
		}
	}
	record("127.0.0.1", "127.0.0.2:2510")
	expect(newApp(), "127.0.0.1", "127.0.0.2:2510")
	expect(newApp("127.0.0.3"), "127.0.0.3")
	record() // mounted again without -b
	expect(newApp())
}
