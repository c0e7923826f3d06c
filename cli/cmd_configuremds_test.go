package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/meta"
)

func TestNewAddressesOfMetadataServersAreChecked(t *testing.T) {
	s := newSession(t)
	for args, want := range map[string]string{
		"":                               "which metadata servers move",
		"-n 10.0.0.1":                    "must be the number of a metadata server",
		"-n x@10.0.0.1":                  "must be the number of a metadata server",
		"-n 1@somewhere":                 "is not an address",
		"-n 1@10.0.0.1 -n 1@10.0.0.2":    "has two addresses",
		"-n 1@10.0.0.1 -r /nowhere/else": "there is no such folder",
	} {
		if r := s.run("", append([]string{"configure-mds"}, strings.Fields(args)...)...); r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%q: exit %d, %s", args, r.code, r.err)
		}
	}
}

func TestTheListOfMetadataServersFollowsThem(t *testing.T) {
	root := t.TempDir()
	a := &app{cluster: "pcs1", env: func(string) string { return root }}
	path := a.layout().BootstrapList()
	before := "# ours\n10.0.0.1, 10.0.0.11:2510 # 10.0.0.1 is the first\n\n10.0.0.3:2600\n"
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
		t.Fatal(err)
	}
	moved := []meta.Relocation{{From: "10.0.0.1:2510", To: "10.1.0.1:2510"}, {From: "10.0.0.2:2510", To: "10.1.0.2:2510"}, {From: "10.0.0.3:2600", To: "10.0.0.3:2600"}}
	for range 2 {
		if err := a.readdressBootstrap(moved); err != nil {
			t.Fatal(err)
		}
	}
	want := "# ours\n10.1.0.1:2510, 10.0.0.11:2510 # 10.0.0.1 is the first\n\n10.0.0.3:2600\n10.1.0.2:2510\n"
	if after, err := os.ReadFile(path); string(after) != want || err != nil {
		t.Errorf("%s, %v", after, err)
	}
}

func TestAServerIsListedOnceWithOrWithoutItsPort(t *testing.T) {
	const list = "etc/pstorage/clusters/mine/bs.list"
	s := newSession(t)
	s.put(list, "192.0.2.1\n")
	s.must("-c", "mine", "make-mds", "-I", "-a", "192.0.2.1:2510", "-r", filepath.Join(s.root, "mds"), "--insecure-network")
	if got := s.text(list); got != "192.0.2.1\n" {
		t.Errorf("bs.list has %q", got)
	}
}
