package iscsi_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/targetpb"
)

func TestLUNsBeginAsSnapshots(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100")
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "snapshot", "create", "demo", "-u", clitest.GuideFirst, "--name", "v1")
	s.Play("lun-add -t T1 -l 2 --from "+clitest.GuideFirst+" --read-only", "lun-add -t T1 -l 3 --from demo@v1")
	for _, line := range []string{"LUN:   2, Size:       0M, Used:     0M, Online: No, Shows: demo@" + clitest.GuideFirst + "\n",
		"LUN:   3, Size:       0M, Used:     0M, Online: No, Clone of: demo@"} {
		if r := s.ISCSI("", "list -t T1"); !strings.Contains(r.Out, line) {
			t.Errorf("no line %q in\n%s%s", line, r.Out, r.Err)
		}
	}
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"lun-add -t T1 -l 4 --from demo@v1 -s 1G": {cmdutil.ExitUsage, "omit the size"},
		"lun-add -t T1 -l 4 --from demo":          {cmdutil.ExitUsage, "invalid snapshot name"},
		"lun-add -t T1 -l 4 --from demo@none":     {cmdutil.ExitNotFound, "no such snapshot"},
		"lun-add -t T1 -l 4":                      {cmdutil.ExitUsage, "size"},
	} {
		if r := s.ISCSI("", line); r.Code != want.code || !strings.Contains(r.Err, want.why) {
			t.Errorf("%s: exit %d, %s", line, r.Code, r.Err)
		}
	}
}

func TestWhoRemovesALUNIsToldWhoUsesIt(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 1 -s 1G", "start -t T1")
	x := s.Targets.Targets[0]
	x.Sessions = []*targetpb.Session{{Initiator: "iqn.1994-05.com.redhat:a", Address: "192.168.30.100:40123", SinceUnix: 1397222211}}
	const who = "LUN 1 may be in use. These initiators are logged in to target " + clitest.Test1 +
		":\n Initiator:   iqn.1994-05.com.redhat:a (192.168.30.100), since 2014-04-11 13:16:51 UTC\n"
	for _, step := range []struct {
		tty         bool
		input, line string
		code        int
		says        string
	}{
		{false, "", "lun-del -t T1 -l 1 -y", cmdutil.ExitRefused, "or force the deletion"},
		{false, "", "lun-del -t T1 -l 1", cmdutil.ExitRefused, "no terminal to prompt on; use --force to"},
		{true, "n\n", "lun-del -t T1 -l 1", cmdutil.ExitRefused,
			"Connected initiators will lose the disk immediately. Delete LUN 1 (1GiB, 1MiB used) of " + clitest.Test1 + " and all its data? [y/N]"},
		{true, "y\n", "lun-del -t T1 -l 1", cmdutil.ExitOK, "[y/N]"},
	} {
		s.Tty = step.tty
		if r := s.ISCSI(step.input, step.line); r.Code != step.code || !strings.HasPrefix(r.Err, who) || !strings.Contains(r.Err, step.says) {
			t.Errorf("%s: exit %d\n%s", step.line, r.Code, r.Err)
		}
		if gone := len(x.Luns) == 0; gone != (step.code == cmdutil.ExitOK) {
			t.Fatalf("%s: the LUN is gone: %v", step.line, gone)
		}
	}
}
