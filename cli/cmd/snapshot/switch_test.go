package snapshot_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestSwitchingInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "snapshot", "create", "demo", "--name", "one", "-u", clitest.GuideFirst)
	s.Run("", "snapshot", "create", "demo", "-u", clitest.GuideSecond)
	s.Run("", "clone", "demo@one", "vm")
	var transcript strings.Builder
	for _, line := range []string{
		"snapshot rollback demo@one",
		"snapshot switch demo@one --yes",
		"snapshot list demo",
		"get-attr demo",
		"get-attr vm",
		"ls",
		"ls --json",
		"snapshot info demo@one",
		"snapshot rollback demo@none --yes",
		"snapshot switch demo --yes",
	} {
		r := s.Run("", strings.Fields(line)...)
		r.Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "switch.txt", transcript.String())
}

func TestSwitchingAsksFirstAndSwitchesWhatWasConfirmed(t *testing.T) {
	s := clitest.OnHost(t)
	s.Tty = true
	s.Play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 3 -s 10G", "snapshot-create -t T1 -u "+clitest.GuideFirst)
	s.Run("", "create", "iscsi/test1/lun3", "-s", "10G") // the fake's targets have no volumes
	const path = "/iscsi/test1/lun3"
	for line, question := range map[string]string{
		"snapshot switch " + clitest.GuideFirst:          "Roll back iscsi/test1/lun3 to iscsi/test1/lun3@" + clitest.GuideFirst + "? All changes since",
		"iscsi snapshot-switch -u " + clitest.GuideFirst: "Roll back LUN 3 of " + clitest.Test1 + " to snapshot " + clitest.GuideFirst + "? All changes since",
	} {
		if r := s.Run("n\n", strings.Fields(line)...); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, question) || s.Meta.Files[path].Parent != nil {
			t.Errorf("%s: exit %d, %q", line, r.Code, r.Err)
		}
	}
	if r := s.ISCSI("y\n", "snapshot-rollback -u "+clitest.GuideFirst); r.Code != 0 || s.Meta.Files[path].Parent == nil {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
	s.Meta.Err = status.Error(codes.FailedPrecondition, "in use")
	if r := s.ISCSI("", "snapshot-switch -y -u "+clitest.GuideFirst); r.Code != cmdutil.ExitRefused {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
}

func TestARollbackThatShrinksAVolumeSaysSo(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "snapshot", "create", "demo", "--name", "one")
	s.Meta.Files["/demo"].Size = 20 << 30
	for _, flags := range [][]string{nil, {"--yes"}} {
		if r := s.Run("", append([]string{"snapshot", "switch", "demo@one"}, flags...)...); !strings.Contains(r.Err, "shrinks demo from 2") {
			t.Errorf("%v: exit %d, %s", flags, r.Code, r.Err)
		}
	}
}
