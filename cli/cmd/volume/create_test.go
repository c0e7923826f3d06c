package volume_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// Nothing else explains why a guest hangs at its first write.
func TestWhoMakesAVolumeWhoseWritesWaitIsTold(t *testing.T) {
	s := clitest.NewSession(t)
	s.Meta.Servers = []*metapb.Server{{Id: 1025, Host: "a", State: metapb.Server_ACTIVE},
		{Id: 1026, Host: "a", State: metapb.Server_ACTIVE}, {Id: 1027, Host: "b", State: metapb.Server_OFFLINE}}
	const few = "they require 2 replicas, each on a different host, but chunk servers are up on only 1"
	for _, step := range []struct{ line, want string }{
		{"create v -s 1G", few}, {"create w -s 1G --failure-domain disk", ""}, {"set-attr v replicas=2:1", ""}, {"set-attr v replicas=2:2", few},
	} {
		if r := s.Run("", strings.Fields(step.line)...); r.Code != cmdutil.ExitOK || !strings.Contains(r.Err, step.want) || step.want == "" && r.Err != "" {
			t.Errorf("%s: exit %d, %q, want %q", step.line, r.Code, r.Err, step.want)
		}
	}
	s.Meta.Files["/w"].UnwritableChunks = 7
	if r := s.Run("", "set-attr", "w", "replicas=3:2"); !strings.Contains(r.Err, "writes to 7 chunks will block until 2 replicas exist") {
		t.Errorf("%q", r.Err)
	}
}

func TestWhoAddsALUNWhoseWritesWaitIsTold(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100")
	s.Meta.Servers = []*metapb.Server{{Id: 1025, Host: "a", State: metapb.Server_ACTIVE}}
	s.Meta.Files["/iscsi/test1/lun1"] = &metapb.FileInfo{Path: "/iscsi/test1/lun1",
		Effective: &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, FailureDomain: "host"}}
	if r := s.ISCSI("", "lun-add -t T1 -l 1 -s 1G"); r.Code != cmdutil.ExitOK || !strings.Contains(r.Err, "they require 2 replicas, each on a different host") {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
}
