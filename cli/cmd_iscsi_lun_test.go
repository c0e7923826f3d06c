package cli

import (
	"strings"
	"testing"

	"pstorage/meta/targetpb"
)

func TestLUNsBeginAsSnapshots(t *testing.T) {
	s := onHost(t)
	s.play("create -n test1 -a 192.168.10.100")
	s.run("", "create", "demo", "-s", "10G")
	s.run("", "snapshot", "create", "demo", "-u", guideFirst, "--name", "v1")
	s.play("lun-add -t T1 -l 2 --from "+guideFirst+" --read-only", "lun-add -t T1 -l 3 --from demo@v1")
	for _, line := range []string{"LUN:   2, Size:       0M, Used:     0M, Online: No, Shows: demo@" + guideFirst + "\n", "LUN:   3, Size:       0M, Used:     0M, Online: No, Clone of: demo@"} {
		if r := s.iscsi("", "list -t T1"); !strings.Contains(r.out, line) {
			t.Errorf("no line %q in\n%s%s", line, r.out, r.err)
		}
	}
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"lun-add -t T1 -l 4 --from demo@v1 -s 1G": {exitUsage, "leave -s out"},
		"lun-add -t T1 -l 4 --from demo":          {exitUsage, "names no snapshot"},
		"lun-add -t T1 -l 4 --from demo@none":     {exitNotFound, "no such snapshot"},
		"lun-add -t T1 -l 4":                      {exitUsage, "size"},
	} {
		if r := s.iscsi("", line); r.code != want.code || !strings.Contains(r.err, want.why) {
			t.Errorf("%s: exit %d, %s", line, r.code, r.err)
		}
	}
}

func TestWhoRemovesALUNIsToldWhoUsesIt(t *testing.T) {
	s := onHost(t)
	s.play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 1 -s 1G", "start -t T1")
	x := s.targets.targets[0]
	x.Sessions = []*targetpb.Session{{Initiator: "iqn.1994-05.com.redhat:a", Address: "192.168.30.100:40123", SinceUnix: 1397222211}}
	const who = "LUN 1 may be in use: these initiators are logged in to target " + test1 + "\n Initiator:   iqn.1994-05.com.redhat:a (192.168.30.100), since 2014-04-11 13:16:51 UTC\n"
	for _, step := range []struct {
		tty         bool
		input, line string
		code        int
		says        string
	}{
		{false, "", "lun-del -t T1 -l 1 -y", exitRefused, "give --force if they may lose the disk"},
		{false, "", "lun-del -t T1 -l 1", exitRefused, "no terminal to ask on: give --force if"},
		{true, "n\n", "lun-del -t T1 -l 1", exitRefused, "They lose the disk at once. Remove LUN 1 (1GB, 1MB used) of " + test1 + " and all its data? [y/N]"},
		{true, "y\n", "lun-del -t T1 -l 1", exitOK, "[y/N]"},
	} {
		s.tty = step.tty
		if r := s.iscsi(step.input, step.line); r.code != step.code || !strings.HasPrefix(r.err, who) || !strings.Contains(r.err, step.says) {
			t.Errorf("%s: exit %d\n%s", step.line, r.code, r.err)
		}
		if gone := len(x.Luns) == 0; gone != (step.code == exitOK) {
			t.Fatalf("%s: the LUN is gone: %v", step.line, gone)
		}
	}
}
