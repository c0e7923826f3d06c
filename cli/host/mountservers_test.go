package host

import (
	"os"
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"

	"pstorage/cli/cmdutil"
)

func TestAPathInAMountUsesTheMountsServers(t *testing.T) {
	root := t.TempDir()
	newApp := func(servers ...string) *cmdutil.Env {
		return &cmdutil.Env{Servers: servers, Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }}
	}
	mounts := []*mountinfo.Info{
		{Mountpoint: "/mnt/a", Source: "pstorage://pcs1", Minor: 50},
		{Mountpoint: "/vz/private", Source: "pstorage://pcs1", Minor: 50, Root: "/private"},
	}
	record := func(servers ...string) {
		t.Helper()
		env := newApp(servers...)
		env.Cluster = "pcs1"
		if err := os.MkdirAll(MountState(env, "/mnt/a"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := RecordMountServers(env, MountState(env, "/mnt/a")); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(env *cmdutil.Env, want ...string) {
		t.Helper()
		if !useMount(env, mounts, *mounts[1]) || env.Cluster != "pcs1" || !slices.Equal(env.Servers, want) {
			t.Errorf("cluster %q at %q, want pcs1 at %q", env.Cluster, env.Servers, want)
		}
	}
	record("127.0.0.1", "127.0.0.2:2510")
	expect(newApp(), "127.0.0.1", "127.0.0.2:2510")
	expect(newApp("127.0.0.3"), "127.0.0.3")
	record() // mounted again without -b
	expect(newApp())
}
