package cli

import (
	"strings"
	"testing"

	"pstorage/meta/metapb"
)

// Nothing else explains why a guest hangs at its first write.
func TestWhoMakesAVolumeWhoseWritesWaitIsTold(t *testing.T) {
	s := newSession(t)
	s.meta.servers = []*metapb.Server{{Id: 1025, Host: "a", State: metapb.Server_ACTIVE}, {Id: 1026, Host: "a", State: metapb.Server_ACTIVE}, {Id: 1027, Host: "b", State: metapb.Server_OFFLINE}}
	const few = "they need 2 copies, each on another host, and chunk servers are up on 1"
	for _, step := range []struct{ line, want string }{
		{"create v -s 1G", few}, {"create w -s 1G --failure-domain disk", ""}, {"set-attr v replicas=2:1", ""}, {"set-attr v replicas=2:2", few},
	} {
		if r := s.run("", strings.Fields(step.line)...); r.code != exitOK || !strings.Contains(r.err, step.want) || step.want == "" && r.err != "" {
			t.Errorf("%s: exit %d, %q, want %q", step.line, r.code, r.err, step.want)
		}
	}
	s.meta.files["/w"].UnwritableChunks = 7
	if r := s.run("", "set-attr", "w", "replicas=3:2"); !strings.Contains(r.err, "writes to 7 chunks wait until these have 2 copies") {
		t.Errorf("%q", r.err)
	}
}

func TestWhoAddsALUNWhoseWritesWaitIsTold(t *testing.T) {
	s := onHost(t)
	s.play("create -n test1 -a 192.168.10.100")
	s.meta.servers = []*metapb.Server{{Id: 1025, Host: "a", State: metapb.Server_ACTIVE}}
	s.meta.files["/iscsi/test1/lun1"] = &metapb.FileInfo{Path: "/iscsi/test1/lun1", Effective: &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, FailureDomain: "host"}}
	if r := s.iscsi("", "lun-add -t T1 -l 1 -s 1G"); r.code != exitOK || !strings.Contains(r.err, "they need 2 copies, each on another host") {
		t.Errorf("exit %d, %q", r.code, r.err)
	}
}

// make-mds and make-cs print the line that starts a server, even one that listens beyond loopback.
func TestTheLineThatStartsAServerIsComplete(t *testing.T) {
	a := &app{cluster: "pcs1"}
	for address, want := range map[string]string{
		"":                   "pstorage -c pcs1 mdsd -r /m",
		"127.0.0.1:2510":     "pstorage -c pcs1 mdsd -r /m",
		"10.30.100.101:2510": "pstorage -c pcs1 mdsd -r /m --insecure-network",
	} {
		if got := a.startLine("mdsd", "/m", address); got != want {
			t.Errorf("at %q: %s", address, got)
		}
	}
}
