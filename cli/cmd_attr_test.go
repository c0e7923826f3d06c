package cli

import (
	"strings"
	"testing"
)

// set-attr -R overrides what is set below, as the folder's attributes count for nothing there
// otherwise.
func TestAttributesAreSetForEverythingBelow(t *testing.T) {
	s := newSession(t)
	for _, line := range []string{
		"mkdir vms", "create vms/own -s 1G --replicas 1 --chunk-size 16M", "create vms/none -s 1G", "create beside -s 1G --replicas 1",
		"set-attr -R vms replicas=2 chunk-size=1M",
	} {
		if r := s.run("", strings.Fields(line)...); r.code != 0 {
			t.Fatalf("%s: %s", line, r.err)
		}
	}
	own, none, beside := s.meta.files["/vms/own"].Own, s.meta.files["/vms/none"].Own, s.meta.files["/beside"].Own
	if own.ReplicasNorm != 2 || own.ChunkSize != 16<<20 || none.GetReplicasNorm() != 0 || beside.ReplicasNorm != 1 {
		t.Errorf("own %v, none %v, beside %v", own, none, beside)
	}
	if r := s.run("", "set-attr", "-R", "-p", "/failure-domain=hut"); !strings.Contains(r.err, "must be one of disk") {
		t.Errorf("the root and its attribute in one word: %s", r.err)
	}
}
