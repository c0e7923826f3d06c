package cli

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
)

// SetSchedule stores the schedule.
func (f *fakeMeta) SetSchedule(_ context.Context, r *metapb.SetScheduleRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	file, err := f.find(r.Path)
	if err != nil {
		return nil, err
	}
	if file.Schedule = r.Schedule; r.Schedule.Hourly+r.Schedule.Daily+r.Schedule.Weekly == 0 {
		file.Schedule = nil
	}
	return file, nil
}

func TestSchedulesInTheTerminal(t *testing.T) {
	s := newSession(t)
	s.run("", "create", "demo", "-s", "1G")
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"snapshot schedule demo", "snapshots of demo: none\n", 0},
		{"snapshot schedule demo hourly=24 weekly=4", "snapshots of demo: hourly=24 weekly=4\n", 0},
		{"get-attr demo", "Snapshots taken: hourly=24 weekly=4\n", 0},
		{"snapshot schedule demo daily=7", "snapshots of demo: daily=7\n", 0},
		{"snapshot schedule demo --json", `"daily": 7`, 0},
		{"snapshot schedule demo none", "snapshots of demo: none\n", 0},
		{"snapshot schedule demo monthly=7", "a schedule is", exitUsage},
		{"snapshot schedule demo daily", "a schedule is", exitUsage},
		{"snapshot schedule demo none daily=1", "a schedule is", exitUsage},
		{"snapshot schedule demo daily=-1", "a schedule is", exitUsage},
		{"snapshot schedule nowhere daily=1", "no such volume", exitNotFound},
		{"snapshot schedule", "VOLUME is missing", exitUsage},
	} {
		if r := s.run("", strings.Fields(c.line)...); r.code != c.code || !strings.Contains(r.out+r.err, c.says) {
			t.Errorf("%s: exit %d, %s%s", c.line, r.code, r.out, r.err)
		}
	}
}

func TestSchedulesOfLUNs(t *testing.T) {
	s := onHost(t)
	s.play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 0 -s 10G", "lun-add -t T1 -l 7 -s 1G")
	for _, lun := range []string{"lun0", "lun7"} {
		if _, err := s.meta.Create(t.Context(), &metapb.CreateRequest{Path: "/iscsi/test1/" + lun, Size: 1 << 30}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"snapshot-schedule -t T1 hourly=24 weekly=4", "snapshots of LUN 0: hourly=24 weekly=4\nsnapshots of LUN 7: hourly=24 weekly=4\n", 0},
		{"snapshot-schedule -t T1 -l 7 none", "snapshots of LUN 7: none\n", 0},
		{"snapshot-schedule -t T1", "snapshots of LUN 0: hourly=24 weekly=4\nsnapshots of LUN 7: none\n", 0},
		{"snapshot-schedule -t T1 -l 1 daily=1", "LUN 1", exitNotFound},
		{"snapshot-schedule -t T1 yearly=1", "a schedule is", exitUsage},
		{"snapshot-schedule daily=1", "-t", exitUsage},
	} {
		if r := s.iscsi("", c.line); r.code != c.code || !strings.Contains(r.out+r.err, c.says) {
			t.Errorf("%s: exit %d, %s%s", c.line, r.code, r.out, r.err)
		}
	}
}
