package mds_test

import (
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestNewAddressesOfMetadataServersAreChecked(t *testing.T) {
	s := clitest.NewSession(t)
	for args, want := range map[string]string{
		"":                               "no new addresses specified",
		"-n 10.0.0.1":                    "must be ID@IP[:PORT]",
		"-n x@10.0.0.1":                  "must be ID@IP[:PORT]",
		"-n 1@somewhere":                 "invalid address",
		"-n 1@10.0.0.1 -n 1@10.0.0.2":    "is specified more than once",
		"-n 1@10.0.0.1 -r /nowhere/else": "directory does not exist",
	} {
		if r := s.Run("", append([]string{"configure-mds"}, strings.Fields(args)...)...); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, want) {
			t.Errorf("%q: exit %d, %s", args, r.Code, r.Err)
		}
	}
}

func TestAServerIsListedOnceWithOrWithoutItsPort(t *testing.T) {
	const list = "etc/pstorage/clusters/mine/bs.list"
	s := clitest.NewSession(t)
	s.Put(list, "192.0.2.1\n")
	s.Must("-c", "mine", "make-mds", "-I", "-a", "192.0.2.1:2510", "-r", filepath.Join(s.Root, "mds"), "--insecure-network")
	if got := s.Text(list); got != "192.0.2.1\n" {
		t.Errorf("bs.list has %q", got)
	}
}
