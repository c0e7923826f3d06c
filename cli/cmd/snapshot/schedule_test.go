package snapshot_test

import (
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestSchedulesInTheTerminal(t *testing.T) {
	s := clitest.OnCluster(t, 0)
	s.Run("", "create", "demo", "-s", "1G")
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"snapshot schedule demo", "snapshot schedule of demo: none\n", 0},
		{"snapshot schedule demo hourly=24 weekly=4", "snapshot schedule of demo: hourly=24 weekly=4\n", 0},
		{"get-attr demo", "Snapshot schedule: hourly=24 weekly=4\n", 0},
		{"snapshot schedule demo daily=7", "snapshot schedule of demo: daily=7\n", 0},
		{"snapshot schedule demo --json", `"daily": 7`, 0},
		{"snapshot schedule demo none", "snapshot schedule of demo: none\n", 0},
		{"snapshot schedule demo monthly=7", "invalid schedule", cmdutil.ExitUsage},
		{"snapshot schedule demo daily", "invalid schedule", cmdutil.ExitUsage},
		{"snapshot schedule demo none daily=1", "invalid schedule", cmdutil.ExitUsage},
		{"snapshot schedule demo daily=-1", "invalid schedule", cmdutil.ExitUsage},
		{"snapshot schedule nowhere daily=1", "no such volume", cmdutil.ExitNotFound},
		{"snapshot schedule", "VOLUME is missing", cmdutil.ExitUsage},
	} {
		if r := s.Run("", strings.Fields(c.line)...); r.Code != c.code || !strings.Contains(r.Out+r.Err, c.says) {
			t.Errorf("%s: exit %d, %s%s", c.line, r.Code, r.Out, r.Err)
		}
	}
}

func TestCommandsAskBeforeSnapshotsExpire(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Run("", "snapshot", "schedule", "demo", "daily=5")
	for _, name := range []string{"a", "b", "c", "manual"} {
		s.Run("", "snapshot", "create", "demo", "--name", name)
	}
	for _, scheduled := range s.Meta.Snaps.All[:3] {
		scheduled.Scheduled = 2 // daily
	}
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"snapshot schedule demo daily=4", "daily=4", 0},
		{"snapshot schedule demo daily=2", "  demo@a\n  demo@b\n2 snapshots will expire", cmdutil.ExitRefused}, // one is due
		{"snapshot schedule demo", "daily=4", 0},
		{"snapshot schedule demo none", "none", 0},
		{"snapshot protect demo@a", "protected", 0},
		{"snapshot schedule demo daily=2", "  demo@b\n1 snapshot will expire", cmdutil.ExitRefused},
		{"snapshot schedule demo daily=2 --yes", "  demo@b\n1 snapshot will expire", 0},
		{"snapshot unprotect demo@a", "  demo@a\n1 snapshot will expire", cmdutil.ExitRefused},
		{"snapshot unprotect demo@a --yes", "unprotected", 0},
	} {
		if r := s.Run("", strings.Fields(c.line)...); r.Code != c.code || !strings.Contains(r.Out+r.Err, c.says) {
			t.Errorf("%s: exit %d, %s%s", c.line, r.Code, r.Out, r.Err)
		}
	}
}

func TestSchedulesOfLUNs(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 0 -s 10G", "lun-add -t T1 -l 7 -s 1G")
	for _, lun := range []string{"lun0", "lun7"} {
		if _, err := s.Meta.Create(t.Context(), &metapb.CreateRequest{Path: "/iscsi/test1/" + lun, Size: 1 << 30}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"snapshot-schedule -t T1 hourly=24 weekly=4", "snapshot schedule of LUN 0: hourly=24 weekly=4\nsnapshot schedule of LUN 7: hourly=24 weekly=4\n", 0},
		{"snapshot-schedule -t T1 -l 7 none", "snapshot schedule of LUN 7: none\n", 0},
		{"snapshot-schedule -t T1", "snapshot schedule of LUN 0: hourly=24 weekly=4\nsnapshot schedule of LUN 7: none\n", 0},
		{"snapshot-schedule -t T1 -l 1 daily=1", "LUN 1", cmdutil.ExitNotFound},
		{"snapshot-schedule -t T1 yearly=1", "invalid schedule", cmdutil.ExitUsage},
		{"snapshot-schedule daily=1", "-t", cmdutil.ExitUsage},
	} {
		if r := s.ISCSI("", c.line); r.Code != c.code || !strings.Contains(r.Out+r.Err, c.says) {
			t.Errorf("%s: exit %d, %s%s", c.line, r.Code, r.Out, r.Err)
		}
	}
}
