package cli

import (
	"strings"
	"testing"
)

// TestShamanAnswers: each command, and what goes wrong.
func TestShamanAnswers(t *testing.T) {
	s := newSession(t)
	var transcript strings.Builder
	for _, line := range []string{
		"stat", "-c pcs1 stat -g", "stat -N host1", "stat -n 192.168.10.2", "stat -n 192.168.10.3",
		"info iscsi:" + test1, "info iscsi:" + test1 + " --json", "info other",
		"leave -n 192.168.10.1", "drain host1", "undrain host1", "leave -N host1", "drain host7",
		"add nfs --address 192.168.10.50 --mount data:/srv:ext4 --unit nfs-server --nodes host1,host2", "add nfs --unit nfs-server", "add db",
		"add db --address 192.168.10", "add db --script db", "add db --mount db",
		"set nfs --priority 5 --stopped", "set nfs --unit other", "set nfs",
		"move-to iscsi:" + test1, "move-to iscsi:" + test1 + " host1", "move-to other", "move-to",
		"get-roles", "set-roles ISCSI,db -N host1", "get-roles -N host1", "set-roles all -n 192.168.10.2", "set-roles a,,b", "set-roles", "set-roles iscsi -N host7",
		"list-supported-roles", "list-supported-roles --json", "move-from host1", "move-from host1 --json", "move-from host7",
		"cleanup-broken", "cleanup-broken --json", "del old", "del old",
		"get-config", "set-config mode=x", "set-config mode",
	} {
		s.run("", append([]string{"shaman"}, strings.Fields(line)...)...).record(&transcript, "shaman "+line)
	}
	golden(t, "shaman.txt", transcript.String())
}

func TestAHostJoinsByOneCommand(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "shaman", "join", "--spare", "--roles", "iscsi"); r.code != exitOK || r.out != "host here takes part in high availability\n" {
		t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
	}
	if n := s.ha.nodes[2]; n.Id == "" || n.Priority != -1 || len(n.Roles) != 1 {
		t.Errorf("joined as %v", n)
	}
	if r := s.run("", "shaman", "drain"); r.code != exitOK || r.out != "host here is drained\n" {
		t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
	}
	if r := s.run("", "shaman", "stat"); !strings.Contains(r.out, "\n* ") {
		t.Errorf("this host is not marked:\n%s", r.out)
	}
}

// TestWhatAHostHadStaysUntilItIsSynced: by join -r.
func TestWhatAHostHadStaysUntilItIsSynced(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "shaman", "sync"); r.code != exitNotFound {
		t.Errorf("sync before join: exit %d, %s", r.code, r.err)
	}
	s.ha.joined = func(id string) { s.ha.resources[0].Node = id }
	if r := s.run("", "shaman", "join", "-r"); r.code != exitOK {
		t.Fatalf("exit %d, %s", r.code, r.err)
	}
	for _, step := range []struct {
		line, out string
		code      int
		kept      int
	}{
		{"join -r", "", exitRefused, 1},
		{"sync --dry-run", "iscsi:" + test1 + " may go to other hosts\n", exitOK, 1},
		{"sync", "iscsi:" + test1 + " may go to other hosts\n", exitOK, 0},
		{"sync", "", exitOK, 0},
	} {
		r := s.run("", append([]string{"shaman"}, strings.Fields(step.line)...)...)
		if kept := len(s.ha.resources[0].Nodes); r.code != step.code || r.out != step.out || kept != step.kept {
			t.Errorf("%s: exit %d, %q, kept on %d hosts; %s", step.line, r.code, r.out, kept, r.err)
		}
	}
	if len(s.ha.resources[1].Nodes) > 0 {
		t.Error("another host's target is kept too")
	}
}
