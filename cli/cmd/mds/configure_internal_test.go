package mds

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta"
)

func TestTheListOfMetadataServersFollowsThem(t *testing.T) {
	root := t.TempDir()
	env := &cmdutil.Env{Cluster: "pcs1", Getenv: func(string) string { return root }}
	path := env.Layout().BootstrapList()
	before := "# ours\n10.0.0.1, 10.0.0.11:2510 # 10.0.0.1 is the first\n\n10.0.0.3:2600\n"
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
		t.Fatal(err)
	}
	moved := []meta.Relocation{{From: "10.0.0.1:2510", To: "10.1.0.1:2510"},
		{From: "10.0.0.2:2510", To: "10.1.0.2:2510"}, {From: "10.0.0.3:2600", To: "10.0.0.3:2600"}}
	for range 2 {
		if err := host.ReaddressBootstrap(env, moved); err != nil {
			t.Fatal(err)
		}
	}
	want := "# ours\n10.1.0.1:2510, 10.0.0.11:2510 # 10.0.0.1 is the first\n\n10.0.0.3:2600\n10.1.0.2:2510\n"
	if after, err := os.ReadFile(path); string(after) != want || err != nil {
		t.Errorf("%s, %v", after, err)
	}
}
