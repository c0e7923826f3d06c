package cs_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

const (
	check   = metapb.RemoveServersRequest_CHECK
	release = metapb.RemoveServersRequest_RELEASE
	cancel  = metapb.RemoveServersRequest_CANCEL
	force   = metapb.RemoveServersRequest_FORCE
)

func serverSession(t *testing.T) *clitest.Session {
	s := clitest.NewSession(t)
	s.Meta.Servers = []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE}, {Id: 1026, State: metapb.Server_OFFLINE}}
	return s
}

func TestServersAreReleasedWaitedForAndCancelled(t *testing.T) {
	for line, want := range map[string]struct {
		out  string
		code int
		asks []metapb.RemoveServersRequest_Action
	}{
		"rm-cs 1025": {"chunk server 1025 is releasing: 40 chunks to move", cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs --wait 1025 1026": {"chunk server 1026 was dropped; you can delete its directory",
			cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs --cancel 1025":           {"chunk server 1025 remains in the cluster", cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{cancel}},
		"rm-cs -f -y 1026":              {"chunk server 1026 was dropped", cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{force}},
		"rm-cs -f 1025":                 {"chunk server 1025 is releasing", cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{check, check, force}},
		"rm-cs --json 1025":             {`"lost": 1`, cmdutil.ExitOK, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs 7":                       {"no such chunk server; run stat", cmdutil.ExitNotFound, []metapb.RemoveServersRequest_Action{release}},
		"rm-cs":                         {"ID is missing", cmdutil.ExitUsage, nil},
		"rm-cs x":                       {"invalid chunk server ID", cmdutil.ExitUsage, nil},
		"rm-cs --cancel -f 1025":        {"--cancel cannot be combined", cmdutil.ExitUsage, nil},
		"make-cs -r d -t 4":             {`invalid tier "4": must be between 0 and 3`, cmdutil.ExitUsage, nil},
		"make-cs -r d --location 1.2":   {"use ROOM.ROW.RACK", cmdutil.ExitUsage, nil},
		"create v -s 1G --tier 9":       {`invalid tier "9"`, cmdutil.ExitUsage, nil},
		"set-attr / failure-domain=hut": {"must be one of disk, host, rack, row, room", cmdutil.ExitUsage, nil},
	} {
		s := serverSession(t)
		r := s.Run("", append([]string{"-c", "pcs1"}, strings.Fields(line)...)...)
		if r.Code != want.code || !strings.Contains(r.Out+r.Err, want.out) || !slices.Equal(s.Meta.Removed, want.asks) {
			t.Errorf("%s: exit %d, asked for %v, printed %s%s", line, r.Code, s.Meta.Removed, r.Out, r.Err)
		}
	}
}

func TestADroppedServersDirectoryIsKeptWhileTheClusterMayNeedIt(t *testing.T) {
	s := serverSession(t)
	s.Meta.Conditions = []*metapb.Condition{{Code: "recovery-unaccepted", Severity: metapb.Condition_WARNING}}
	if r := s.Run("", "-c", "pcs1", "rm-cs", "--wait", "1025"); !strings.Contains(r.Out+r.Err, "keep its directory, because") {
		t.Errorf("%+v", r)
	}
}

func TestADeadServerIsDroppedOnlyWhenConfirmed(t *testing.T) {
	for answer, want := range map[string]int{"y\n": cmdutil.ExitOK, "n\n": cmdutil.ExitRefused, "": cmdutil.ExitRefused} {
		s := serverSession(t)
		s.Tty = true
		r := s.Run(answer, "rm-cs", "-f", "1026")
		if r.Code != want || !strings.Contains(r.Err, "39 degraded and 1 without any replica (DATA LOSS)") {
			t.Errorf("answer %q: exit %d, %s", answer, r.Code, r.Err)
		}
		if dropped := slices.Contains(s.Meta.Removed, force); dropped != (want == cmdutil.ExitOK) {
			t.Errorf("answer %q: dropped %v", answer, dropped)
		}
	}
	s := serverSession(t)
	if r := s.Run("", "rm-cs", "-f", "1026"); r.Code != cmdutil.ExitRefused || slices.Contains(s.Meta.Removed, force) {
		t.Errorf("without a terminal: exit %d, %s", r.Code, r.Err)
	}
}

// No chunk has to be moved from an empty server, so it would be gone before anybody could cancel.
func TestAnEmptyServerIsReleasedOnlyWhenConfirmed(t *testing.T) {
	for _, c := range []struct {
		empty, tty bool
		answer     string
		line       string
		code       int
	}{
		{true, true, "n\n", "rm-cs 1025", cmdutil.ExitRefused},
		{true, true, "y\n", "rm-cs 1025", cmdutil.ExitOK},
		{true, true, "", "rm-cs -y 1025", cmdutil.ExitOK},
		{true, false, "", "rm-cs 1025", cmdutil.ExitOK}, // scripts name the server
		{false, true, "", "rm-cs 1025", cmdutil.ExitOK}, // --cancel ends it
	} {
		s := serverSession(t)
		s.Meta.Empty, s.Tty = c.empty, c.tty
		r := s.Run(c.answer, strings.Fields(c.line)...)
		if r.Code != c.code || slices.Contains(s.Meta.Removed, release) != (c.code == cmdutil.ExitOK) {
			t.Errorf("%+v: exit %d, asked for %v, %s", c, r.Code, s.Meta.Removed, r.Err)
		}
	}
}

func TestAServerThatGoesDownDuringTheQuestionIsAskedAbout(t *testing.T) {
	s := serverSession(t)
	s.Tty = true
	s.Meta.Checked = func() { s.Meta.Servers[0].State = metapb.Server_INACTIVE }
	r := s.Run("y\n", "rm-cs", "-f", "1025", "1026")
	if r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "Chunk server 1025 is inactive") || slices.Contains(s.Meta.Removed, force) {
		t.Errorf("exit %d, asked for %v, %s", r.Code, s.Meta.Removed, r.Err)
	}
}

func TestParametersAreSetAndShown(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "set-config", "mds.alloc.fill_margin=2"); r.Code != cmdutil.ExitOK ||
		!strings.Contains(r.Out, "mds.alloc.fill_margin 2") || strings.Contains(r.Out, "offline") {
		t.Errorf("exit %d, %s%s", r.Code, r.Out, r.Err)
	}
	if r := s.Run("", "get-config", "--json"); r.Code != cmdutil.ExitOK || !strings.Contains(r.Out, `"mds.wd.offline_tout": "5min"`) {
		t.Errorf("exit %d, %s%s", r.Code, r.Out, r.Err)
	}
	if r := s.Run("", "set-config", "mds.wd.offline_tout=1s"); r.Code != cmdutil.ExitOK ||
		!strings.Contains(r.Err, "warning: mds.wd.offline_tout=1s: it has no effect") {
		t.Errorf("exit %d, %s%s", r.Code, r.Out, r.Err)
	}
	for _, wrong := range []string{"set-config", "set-config x", "set-config x=1"} {
		if r := s.Run("", strings.Fields(wrong)...); r.Code != cmdutil.ExitUsage {
			t.Errorf("%s: exit %d, want %d: %s", wrong, r.Code, cmdutil.ExitUsage, r.Err)
		}
	}
}

func TestARemovalThatIsRefusedSaysWhy(t *testing.T) {
	s := serverSession(t)
	s.Meta.Err = status.Error(codes.FailedPrecondition, "the remaining chunk servers cannot hold all data: /v needs 3 replicas")
	if r := s.Run("", "rm-cs", "1025"); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "/v needs 3 replicas") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}
