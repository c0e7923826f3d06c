package ha_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

// TestShamanAnswers: each command, and what goes wrong.
func TestShamanAnswers(t *testing.T) {
	s := clitest.NewSession(t)
	var transcript strings.Builder
	for _, line := range []string{
		"stat", "-c pcs1 stat -g", "stat -N host1", "stat -n 192.168.10.2", "stat -n 192.168.10.3",
		"info iscsi:" + clitest.Test1, "info iscsi:" + clitest.Test1 + " --json", "info other",
		"leave -n 192.168.10.1", "drain host1", "undrain host1", "leave -N host1", "drain host7",
		"add nfs --address 192.168.10.50 --mount data:/srv:ext4 --unit nfs-server --nodes host1,host2", "add nfs --unit nfs-server", "add db",
		"add db --address 192.168.10", "add db --script db", "add db --mount db",
		"set nfs --priority 5 --stopped", "set nfs --unit other", "set nfs",
		"move-to iscsi:" + clitest.Test1, "move-to iscsi:" + clitest.Test1 + " host1", "move-to other", "move-to",
		"get-roles", "set-roles ISCSI,db -N host1", "get-roles -N host1", "set-roles all -n 192.168.10.2", "set-roles a,,b", "set-roles", "set-roles iscsi -N host7",
		"list-supported-roles", "list-supported-roles --json", "move-from host1", "move-from host1 --json", "move-from host7",
		"cleanup-broken", "cleanup-broken --json", "del old", "del old",
		"get-config", "set-config mode=x", "set-config mode",
	} {
		s.Run("", append([]string{"shaman"}, strings.Fields(line)...)...).Record(&transcript, "shaman "+line)
	}
	clitest.Golden(t, "shaman.txt", transcript.String())
}

func TestAHostJoinsByOneCommand(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "shaman", "join", "--spare", "--roles", "iscsi"); r.Code != cmdutil.ExitOK || r.Out != "host here joined high availability\n" {
		t.Errorf("exit %d, %s%s", r.Code, r.Out, r.Err)
	}
	if n := s.HA.Nodes[2]; n.Id == "" || n.Priority != -1 || len(n.Roles) != 1 {
		t.Errorf("joined as %v", n)
	}
	if r := s.Run("", "shaman", "drain"); r.Code != cmdutil.ExitOK || r.Out != "host here is drained\n" {
		t.Errorf("exit %d, %s%s", r.Code, r.Out, r.Err)
	}
	if r := s.Run("", "shaman", "stat"); !strings.Contains(r.Out, "\n* ") {
		t.Errorf("this host is not marked:\n%s", r.Out)
	}
}

// TestWhatAHostHadStaysUntilItIsSynced: by join -r.
func TestWhatAHostHadStaysUntilItIsSynced(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "shaman", "sync"); r.Code != cmdutil.ExitNotFound {
		t.Errorf("sync before join: exit %d, %s", r.Code, r.Err)
	}
	s.HA.Joined = func(id string) { s.HA.Resources[0].Node = id }
	if r := s.Run("", "shaman", "join", "-r"); r.Code != cmdutil.ExitOK {
		t.Fatalf("exit %d, %s", r.Code, r.Err)
	}
	for _, step := range []struct {
		line, out string
		code      int
		kept      int
	}{
		{"join -r", "", cmdutil.ExitRefused, 1},
		{"sync --dry-run", "iscsi:" + clitest.Test1 + " can fail over to other hosts\n", cmdutil.ExitOK, 1},
		{"sync", "iscsi:" + clitest.Test1 + " can fail over to other hosts\n", cmdutil.ExitOK, 0},
		{"sync", "", cmdutil.ExitOK, 0},
	} {
		r := s.Run("", append([]string{"shaman"}, strings.Fields(step.line)...)...)
		if kept := len(s.HA.Resources[0].Nodes); r.Code != step.code || r.Out != step.out || kept != step.kept {
			t.Errorf("%s: exit %d, %q, kept on %d hosts; %s", step.line, r.Code, r.Out, kept, r.Err)
		}
	}
	if len(s.HA.Resources[1].Nodes) > 0 {
		t.Error("another host's target is kept too")
	}
}
