package volume_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
)

// set-attr -R overrides what is set below, as the folder's attributes count for nothing there
// otherwise.
func TestAttributesAreSetForEverythingBelow(t *testing.T) {
	s := clitest.NewSession(t)
	for _, line := range []string{
		"mkdir vms", "create vms/own -s 1G --replicas 1 --chunk-size 16M", "create vms/none -s 1G", "create beside -s 1G --replicas 1",
		"set-attr -R vms replicas=2 chunk-size=1M",
	} {
		if r := s.Run("", strings.Fields(line)...); r.Code != 0 {
			t.Fatalf("%s: %s", line, r.Err)
		}
	}
	own, none, beside := s.Meta.Files["/vms/own"].Own, s.Meta.Files["/vms/none"].Own, s.Meta.Files["/beside"].Own
	if own.ReplicasNorm != 2 || own.ChunkSize != 16<<20 || none.GetReplicasNorm() != 0 || beside.ReplicasNorm != 1 {
		t.Errorf("own %v, none %v, beside %v", own, none, beside)
	}
	if r := s.Run("", "set-attr", "-R", "-p", "/failure-domain=hut"); !strings.Contains(r.Err, "must be one of disk") {
		t.Errorf("the root and its attribute in one word: %s", r.Err)
	}
}
