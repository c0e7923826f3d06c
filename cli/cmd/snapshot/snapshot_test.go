package snapshot_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func TestSnapshotsInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "create", "logs/web", "-s", "1T")
	var transcript strings.Builder
	for _, line := range []string{
		"snapshot list",
		"snapshot create demo --name before --protected -u " + clitest.GuideFirst,
		"snapshot create demo -u " + clitest.GuideSecond,
		"snapshot create logs/web --name before -u 00000000-0000-0000-0000-00000000000a",
		"snapshot create logs/web --name before",
		"snapshot create demo nowhere",
		"snapshot create demo logs/web -u " + clitest.GuideFirst,
		"snapshot create demo -u 17",
		"snapshot create",
		"snapshot list",
		"snapshot list demo --json",
		"snapshot list nowhere",
		"snapshot info demo@before",
		"snapshot info demo@" + clitest.GuideSecond,
		"snapshot info " + clitest.GuideSecond + " --json",
		"snapshot info demo@after",
		"snapshot info demo",
		"snapshot unprotect demo@before",
		"snapshot protect " + clitest.GuideSecond,
		"snapshot list demo",
		"snapshot delete demo@before",
		"snapshot delete " + clitest.GuideSecond + " --yes",
		"snapshot delete demo@before demo@after --yes",
		"snapshot delete demo@before logs/web@before --yes",
		"snapshot list",
		"snapshot frobnicate",
		"snapshot purge demo@a1f54314",
		"snapshot creat demo",
	} {
		r := s.Run("", strings.Fields(line)...)
		r.Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "snapshots.txt", transcript.String())
}

func TestLUNSnapshotsAreThoseOfTheGuide(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n pcs4 -a 192.168.10.104", "lun-add -t pcs4 -l 1 -s 10G")
	for _, step := range []struct{ line, out string }{
		{"snapshot-create -t pcs4 -l 1 -u " + clitest.GuideFirst, "Snapshot a1f54314-bc06-40c6-a587-965feb9d85bb successfully created.\n"},
		{"snapshot-create -t iqn.2014-04.com.pstorage:pcs4 -l 1 -u " + clitest.GuideSecond, "Snapshot 9c98b442-7482-4fd0-9c45-9259374ca84e successfully created.\n"},
		{"snapshot-list -t iqn.2014-04.com.pstorage:pcs4 -l 1", `CREATED             C UUID                                 PARENT_UUID
2014-04-11 13:16:51   a1f54314-bc06-40c6-a587-965feb9d85bb 00000000-0000-0000-0000-000000000000
2014-04-11 13:16:57 * 9c98b442-7482-4fd0-9c45-9259374ca84e a1f54314-bc06-40c6-a587-965feb9d85bb
`},
		{"snapshot-info -u 9c98b442-7482-4fd0-9c45-9259374ca84e", `Target: iqn.2014-04.com.pstorage:pcs4
LUN: 1
Created: 2014-04-11 13:16:57
Parent: a1f54314-bc06-40c6-a587-965feb9d85bb
Description: None
`},
		{"snapshot-delete -y -u a1f54314-bc06-40c6-a587-965feb9d85bb", ""},
	} {
		if r := s.ISCSI("", step.line); r.Code != 0 || r.Out != step.out || r.Err != "" {
			t.Errorf("pstorage-iscsi %s: exit %d\n%s%swant\n%s", step.line, r.Code, r.Out, r.Err, step.out)
		}
	}
}

func TestAllLUNsOfATargetAreTakenAtOnce(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 0 -s 10G", "lun-add -t T1 -l 7 -s 1G")
	r := s.ISCSI("", "snapshot-create -t T1 --description nightly")
	asked := s.Meta.Snaps.Requests
	if r.Code != 0 || len(asked) != 1 || !slices.Equal(asked[0].Paths, []string{"/iscsi/test1/lun0", "/iscsi/test1/lun7"}) ||
		bytes.Equal(asked[0].Ids[0], asked[0].Ids[1]) {
		t.Fatalf("exit %d, %s; asked for %v", r.Code, r.Err, asked)
	}
	for i, line := range strings.Split(strings.TrimSpace(r.Out), "\n") {
		if !strings.HasPrefix(line, "Snapshot ") || !strings.HasSuffix(line, " successfully created.") || i > 1 {
			t.Errorf("line %d: %s", i, line)
		}
	}
	r = s.ISCSI("", "snapshot-list -t T1")
	lines := strings.Split(r.Out, "\n")
	if r.Code != 0 || len(lines) != 4 || !strings.HasPrefix(lines[0], "LUN CREATED ") ||
		!strings.HasPrefix(lines[1], "  0 2014-") || !strings.HasPrefix(lines[2], "  7 2014-") {
		t.Errorf("exit %d\n%s%s", r.Code, r.Out, r.Err)
	}
}

func TestSeveralSnapshotsAreDeletedTogetherOrNotAtAll(t *testing.T) {
	s := clitest.NewSession(t)
	for _, line := range []string{"create demo -s 10G", "snapshot create demo --name a", "snapshot create demo --name b --protected"} {
		s.Run("", strings.Fields(line)...)
	}
	if r := s.Run("", "snapshot", "delete", "demo@a", "demo@b", "-y"); r.Code != cmdutil.ExitRefused || len(s.Meta.Snaps.All) != 2 {
		t.Errorf("one is protected: exit %d, %d are left: %s", r.Code, len(s.Meta.Snaps.All), r.Err)
	}
	s.Run("", "snapshot", "unprotect", "demo@b")
	if r := s.Run("", "snapshot", "delete", "demo@a", "demo@b", "demo@a", "-y"); r.Code != cmdutil.ExitOK || len(s.Meta.Snaps.All) != 0 {
		t.Errorf("one is named twice: exit %d, %d are left: %s", r.Code, len(s.Meta.Snaps.All), r.Err)
	}
}

func TestMistakesAboutLUNSnapshotsAreSaid(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100", "create -n two -a 192.168.10.102", "lun-add -t two -l 0 -s 1G", "lun-add -t two -l 1 -s 1G")
	s.Run("", "create", "demo", "-s", "10G")
	s.Run("", "snapshot", "create", "demo", "-u", clitest.GuideFirst)
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"snapshot-create -l 1":                             {cmdutil.ExitUsage, "-t"},
		"snapshot-create -t none":                          {cmdutil.ExitNotFound, "none"},
		"snapshot-create -t T1":                            {cmdutil.ExitNotFound, "no LUN"},
		"snapshot-create -t two -l 5":                      {cmdutil.ExitNotFound, "LUN 5"},
		"snapshot-create -t two -l -2":                     {cmdutil.ExitUsage, "LUN number -2"},
		"snapshot-create -t two -u " + clitest.GuideSecond: {cmdutil.ExitUsage, "2 would be created"},
		"snapshot-create -t two -l 1 -u x":                 {cmdutil.ExitUsage, "UUID"},
		"snapshot-list":                                    {cmdutil.ExitUsage, "-t"},
		"snapshot-list -t T1 -l 1":                         {cmdutil.ExitNotFound, "no LUN"},
		"snapshot-info":                                    {cmdutil.ExitUsage, "-u"},
		"snapshot-info -u x":                               {cmdutil.ExitUsage, "UUID"},
		"snapshot-info -u " + clitest.GuideSecond:          {cmdutil.ExitNotFound, "no such snapshot"},
		"snapshot-info -u " + clitest.GuideFirst:           {cmdutil.ExitNotFound, "demo"},
		"snapshot-delete":                                  {cmdutil.ExitUsage, "-u"},
		"snapshot-delete -u " + clitest.GuideSecond:        {cmdutil.ExitNotFound, "no such snapshot"},
		"snapshot-delete -y -u " + clitest.GuideFirst:      {cmdutil.ExitNotFound, "demo"},
	} {
		if r := s.ISCSI("", line); r.Code != want.code || !strings.Contains(r.Err, want.why) {
			t.Errorf("%s: exit %d, %q; want %d, %q", line, r.Code, r.Err, want.code, want.why)
		}
	}
}

func TestAFolderIsTakenAsOne(t *testing.T) {
	s := clitest.NewSession(t)
	for _, name := range []string{"db/data", "db/log", "dbx", "other"} {
		s.Run("", "create", name, "-s", "1G")
	}
	r := s.Run("", "snapshot", "create", "db/", "other", "db/log", "--name", "nightly")
	if asked := s.Meta.Snaps.Requests; r.Code != 0 || !slices.Equal(asked[0].Paths, []string{"/db/data", "/db/log", "/other"}) {
		t.Errorf("exit %d, asked %v", r.Code, asked)
	}
	if r := s.Run("", "snapshot", "create", "none/"); r.Code != cmdutil.ExitNotFound || !strings.Contains(r.Err, "none contains no volumes") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}

func TestSnapshotsThatWereGivenUpSayWhy(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Meta.Files["/demo"].Holder = "someone"
	s.Meta.Err = status.Error(codes.Aborted, "no snapshot was taken: within 5s, writes were not held back by whoever has open: /demo")
	if r := s.Run("", "snapshot", "create", "demo"); r.Code != cmdutil.ExitUnreachable || !strings.Contains(r.Err, "has open: /demo; try again") {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
}

func TestDeletingASnapshotAsksFirst(t *testing.T) {
	s := clitest.OnHost(t)
	s.Tty = true
	s.Play("create -n test1 -a 192.168.10.100", "lun-add -t T1 -l 3 -s 10G", "snapshot-create -t T1 -u "+clitest.GuideFirst)
	for line, question := range map[string]string{
		"snapshot delete " + clitest.GuideFirst:          "Delete iscsi/test1/lun3@" + clitest.GuideFirst + "? [y/N]",
		"iscsi snapshot-delete -u " + clitest.GuideFirst: "Delete snapshot " + clitest.GuideFirst + " of LUN 3 of " + clitest.Test1 + "? [y/N]",
	} {
		if r := s.Run("n\n", strings.Fields(line)...); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, question) || len(s.Meta.Snaps.All) != 1 {
			t.Errorf("%s: exit %d, %q", line, r.Code, r.Err)
		}
	}
	if r := s.ISCSI("y\n", "snapshot-delete -u "+clitest.GuideFirst); r.Code != 0 || len(s.Meta.Snaps.All) != 0 {
		t.Errorf("exit %d, %q", r.Code, r.Err)
	}
}

func TestRemovingAVolumeSaysHowManySnapshotsGo(t *testing.T) {
	s := clitest.NewSession(t)
	s.Tty = true
	s.Run("", "create", "demo", "-s", "1G")
	s.Meta.Files["/demo"].Layers = []uint32{1, 4, 5}
	if r := s.Run("n\n", "rm", "demo"); !strings.Contains(r.Err, "allocated, 2 snapshots") {
		t.Errorf("%q", r.Err)
	}
	if r := s.Run("", "get-attr", "demo"); !strings.Contains(r.Out, "Snapshots: 2\n") {
		t.Errorf("%q", r.Out)
	}
}

func TestSnapshotsAreCompleted(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Run("", "snapshot", "create", "demo", "--name", "before")
	s.Meta.Files["/logs"] = &metapb.FileInfo{Path: "/logs", Directory: true}
	for line, want := range map[string]string{"snapshot create ": "demo\n", "snapshot list ": "demo\n",
		"snapshot info ": "demo@before\n", "snapshot protect ": "demo@before\n", "snapshot delete ": "demo@before\n"} {
		r := s.Run("", append([]string{"__complete"}, strings.Split(line, " ")...)...)
		if got, _, _ := strings.Cut(r.Out, ":"); got != want {
			t.Errorf("%s: %q, want %q", line, r.Out, want)
		}
	}
}

func TestCreateTakesTheNameAfterTheAtSign(t *testing.T) {
	s := clitest.NewSession(t)
	s.Must("create", "a", "-s", "1G")
	s.Must("create", "b", "-s", "1G")
	s.Meta.Files["/me@home"] = &metapb.FileInfo{Path: "/me@home", Size: 512}
	for args, want := range map[string][]string{
		"a@one": {"a@one"}, "a@two b@two": {"a@two", "b@two"}, "a@three b --name three": {"a@three", "b@three"},
		"me@home --name x": {"me@home@x"}, "me@home@y": {"me@home@y"},
	} {
		out := s.Must(strings.Fields("snapshot create " + args)...).Out
		for _, name := range want {
			if !strings.Contains(out, "created "+name+",") {
				t.Errorf("%s: %q lacks %s", args, out, name)
			}
		}
	}
	for _, args := range []string{"a@x b@y", "a@x b", "a b@x", "a@x --name y", "a@", "@x"} {
		if r := s.Run("", strings.Fields("snapshot create "+args)...); r.Code != cmdutil.ExitUsage {
			t.Errorf("%s: exit %d, %q", args, r.Code, r.Err)
		}
	}
}
