package volume_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
)

// set-attr -R overrides what is set below, as the folder's attributes count for nothing there
// otherwise.
func TestAttributesAreSetForEverythingBelow(t *testing.T) {
	s := clitest.OnCluster(t, 0)
	for _, line := range []string{
		"mkdir vms", "create vms/own -s 1G --replicas 1 --chunk-size 16M", "create vms/none -s 1G", "create beside -s 1G --replicas 1",
		"set-attr -R vms replicas=2 chunk-size=1M",
	} {
		if r := s.Run("", strings.Fields(line)...); r.Code != 0 {
			t.Fatalf("%s: %s", line, r.Err)
		}
	}
	s.Must("set-attr", "vms", "replicas=4") // reaches only the volume that has none of its own
	for name, want := range map[string][]string{
		"vms/own": {"replicas=2:1", "chunk-size=16MiB"}, "vms/none": {"replicas=4:2"}, "beside": {"replicas=1:1"},
	} {
		for _, pair := range want {
			if r := s.Must("get-attr", name); !strings.Contains(r.Out, pair) {
				t.Errorf("no %s in %s", pair, r.Out)
			}
		}
	}
	if r := s.Run("", "set-attr", "-R", "-p", "/failure-domain=hut"); !strings.Contains(r.Err, "must be one of disk") {
		t.Errorf("the root and its attribute in one word: %s", r.Err)
	}
}

func TestAWeakerEncodingIsConfirmedWithYes(t *testing.T) {
	s := clitest.OnCluster(t, 3)
	s.Must("create", "v", "-s", "1G", "--replicas", "3")
	if r := s.Run("", "set-attr", "v", "encoding=2+1"); r.Code == 0 || !strings.Contains(r.Err, "--yes") {
		t.Errorf("without confirmation: %+v", r)
	}
	s.Must("set-attr", "v", "encoding=2+1", "--yes")
	if r := s.Must("get-attr", "v"); !strings.Contains(r.Out, "encoding=2+1") {
		t.Error(r.Out)
	}
}
