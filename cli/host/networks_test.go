package host_test

import (
	"os"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/networks"
)

func TestNetworksAreKeptForTheNextStart(t *testing.T) {
	s := clitest.NewSession(t)
	env := &cmdutil.Env{Cluster: "pcs1", Getenv: func(string) string { return s.Root }}
	want := networks.Texts{Back: "10.1.0.0/24", Front: "lan=10.2.0.0/24"}
	for range 2 {
		if err := env.Admin().SaveNetworks(want); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := networks.Load(env.Layout().Networks()); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}

// Loopback stands for a real network here: the choice is the same.
func TestANewMetadataServerChoosesItsAddress(t *testing.T) {
	s := clitest.NewSession(t)
	made := s.Run("", "-c", "pcs1", "make-mds", "-I", "--net-back", "127.0.0.0/8", "-r", s.Root+"/mds", "--insecure-network")
	list, err := os.ReadFile(s.Root + "/etc/pstorage/clusters/pcs1/bs.list")
	if err != nil || made.Code != 0 || string(list) != "127.0.0.1:2510\n" {
		t.Errorf("exit %d: %s%s", made.Code, made.Out, made.Err)
	}
	for args, want := range map[string]string{
		"-I --net-back 10.0.0.1/8":                     "specify the network 10.0.0.0/8",
		"-I --net-back 203.0.113.0/24":                 "this host has no address in the back network 203.0.113.0/24",
		"-I --net-back 203.0.113.0/24 -a 198.51.100.1": "198.51.100.1 is not in the back network",
		"--net-back 203.0.113.0/24":                    "set-config net.back=CIDR",
	} {
		r := s.Run("", append([]string{"-c", "pcs2", "make-mds", "-r", s.Root + "/other", "--insecure-network"}, strings.Fields(args)...)...)
		if r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, want) {
			t.Errorf("%s: exit %d, %s", args, r.Code, r.Err)
		}
	}
}
