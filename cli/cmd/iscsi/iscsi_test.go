package iscsi_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/targetpb"
)

func TestISCSIAnswersAreThoseOfTheGuide(t *testing.T) {
	s := clitest.OnHost(t)
	s.Tty = true
	s.Targets.Accounts["user1"] = []byte("secret-of-user1")
	for _, step := range []struct{ input, line, out, err string }{
		{"", "create -n test1 -a 192.168.10.100", "IQN: iqn.2014-04.com.pstorage:test1\n", ""},
		{"", "lun-add -t T1 -l 1 -s 100G", "", ""},
		{"", "start -t T1", "", "warning: any initiator that can reach 192.168.10.100 can access the target's LUNs; " +
			"restrict access with a CHAP account or a list of initiators\n"},
		{"", "list -t T1", `Target iqn.2014-04.com.pstorage:test1:
 Portals:     192.168.10.100
 Status:      running
 Registered:  yes
 Host:        fefacc38a2f140ca
 LUN:   1, Size:  102400M, Used:     1M, Online: Yes
`, ""},
		{"", "create -n test2 -a 192.168.10.101", "IQN: iqn.2014-04.com.pstorage:test2\n", ""},
		{"", "lun-add -t iqn.2014-04.com.pstorage:test2 -l 1 -s 10G", "", ""},
		{"", "start -t iqn.2014-04.com.pstorage:test2", "",
			"warning: any initiator that can reach 192.168.10.101 can access the target's LUNs; restrict access with a CHAP account or a list of initiators\n"},
		{"", "create -n test3 -a 192.168.10.102", "IQN: iqn.2014-04.com.pstorage:test3\n", ""},
		{"", "lun-add -t test3 -l 7 -s 16T", "", ""},
		{"", "create -n test4 -a 192.168.10.103 -u user1", "IQN: iqn.2014-04.com.pstorage:test4\n", ""},
		{"", "start -t test4", "", ""}, // only user1 can
		{"", "stop -t test4", "", ""},
		{"", "list", `IQN                             STATUS  LUNs HOST             PORTAL(s)
iqn.2014-04.com.pstorage:test1  running 1    fefacc38a2f140ca 192.168.10.100
iqn.2014-04.com.pstorage:test2  running 1    fefacc38a2f140ca 192.168.10.101
iqn.2014-04.com.pstorage:test3  stopped 1    fefacc38a2f140ca 192.168.10.102
iqn.2014-04.com.pstorage:test4  stopped 0    fefacc38a2f140ca 192.168.10.103
`, ""},
		{"", "account-list", "user1\n", ""},
		{"", "account-list -u user1", "iqn.2014-04.com.pstorage:test4\n", ""},
		{"secret-of-user2\nsecret-of-user2", "account-create -u user2", "", "Enter password: \nVerify password: \n"},
		{"another-secret-2\nanother-secret-2", "account-set -u user2", "", "Enter password: \nVerify password: \n"},
		{"", "create -n ps1 -a 192.168.10.201 -a 192.168.20.201", "IQN: iqn.2014-04.com.pstorage:ps1\n", ""},
		{"", "set -t T1 -a 192.168.10.110", "", "pstorage iscsi set: target iqn.2014-04.com.pstorage:test1 is started: stop it first\n"},
		{"", "stop -t T1", "", ""},
		{"", "set -t T1 -a 192.168.10.110", "", ""},
		{"", "lun-grow -t T1 -l 1 -s 200G", "", ""},
		{"", "unregister -t T1", "", ""},
		{"", "list -t T1", `Target iqn.2014-04.com.pstorage:test1:
 Portals:     192.168.10.110
 Status:      unregistered
 Registered:  no
 Host:        -
 LUN:   1, Size:  204800M, Used:     1M, Online: No
`, ""},
		{"", "register -t T1", "", ""},
		{"y\n", "delete -t T1", "", "Delete target iqn.2014-04.com.pstorage:test1 with LUN 1 (200GiB, 1MiB used) and all its data? [y/N] "},
	} {
		r := s.ISCSI(step.input, step.line)
		if r.Out != step.out || r.Err != step.err || (r.Code == cmdutil.ExitOK) == strings.Contains(step.err, "stop it first") {
			t.Errorf("pstorage-iscsi %s: exit %d\n%s%swant\n%s%s", step.line, r.Code, r.Out, r.Err, step.out, step.err)
		}
	}
	if string(s.Targets.Accounts["user2"]) != "another-secret-2" {
		t.Errorf("secret %q", s.Targets.Accounts["user2"])
	}
}

func TestStopSaysWhoIsStillConnected(t *testing.T) { synctest.Test(t, stopWhileConnected) }

func stopWhileConnected(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100", "start -t T1")
	s.Targets.Targets[0].Sessions = []*targetpb.Session{{Initiator: "iqn.1994-05.com.redhat:c678b9f6f0", Address: "192.168.30.100:40123"}}
	r := s.ISCSI("", "stop -t T1")
	want := `initiators still connected
 Initiator:   iqn.1994-05.com.redhat:c678b9f6f0 (192.168.30.100)
Unable to stop target iqn.2014-04.com.pstorage:test1
`
	if r.Code != cmdutil.ExitRefused || r.Err != want || r.Out != "" {
		t.Errorf("exit %d, %q, %q", r.Code, r.Out, r.Err)
	}
	if r := s.ISCSI("", "stop -t T1 --json"); r.Code != cmdutil.ExitRefused ||
		!strings.Contains(r.Out, `"initiator": "iqn.1994-05.com.redhat:c678b9f6f0"`) || !strings.HasPrefix(r.Err, `{"level":"error","code":"refused",`) {
		t.Errorf("JSON: exit %d, %q, %q", r.Code, r.Out, r.Err)
	}
	s.Play("stop -t T1 -f", "list -t T1")
	if s.Targets.Targets[0].Enabled {
		t.Error("not stopped by force")
	}
}

func TestStopDoesNotMindWhoHasJustLoggedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clitest.OnHost(t)
		s.Play("create -n test1 -a 192.168.10.100", "start -t T1")
		x := s.Targets.Targets[0]
		x.Sessions = []*targetpb.Session{{Initiator: "iqn.x:host", Address: "192.168.30.100:40123"}}
		began := time.Now()
		if r := s.ISCSI("", "stop -t T1"); r.Code != cmdutil.ExitRefused || time.Since(began) < time.Second || time.Since(began) > 2*time.Second {
			t.Errorf("exit %d after %v", r.Code, time.Since(began))
		}
		s.Targets.Refused = func() { x.Sessions = nil }
		if r := s.ISCSI("", "stop -t T1"); r.Code != cmdutil.ExitOK || x.Enabled {
			t.Errorf("exit %d, %q", r.Code, r.Err)
		}
	})
}

func TestISCSITargetsInTheTerminal(t *testing.T) {
	s := clitest.OnHost(t)
	s.Targets.Accounts["user1"], s.Targets.Accounts["ours"] = []byte("secret-of-user1"), []byte("secret-of-ours")
	var transcript strings.Builder
	script := func(lines ...string) {
		for _, line := range lines {
			r := s.ISCSI("", line)
			r.Record(&transcript, "pstorage-iscsi "+line)
		}
	}
	script("create -n ps1 -a 192.168.10.101 -a 192.168.20.101:860,2 -u user1 -m ours -i iqn.1994-05.com.redhat:a -i iqn.1994-05.com.redhat:b --comment database",
		"lun-add -t ps1 -l 0 -s 1000M --block-size 4096 --read-only", "lun-add -t ps1 -l 255 -s 16T", "list -t ps1", "list -t ps1 --json", "start -t ps1 --json")
	x := s.Targets.Targets[0]
	x.Status, x.Failure = targetpb.Target_FAILED, "address 192.168.10.101 is not on this host"
	x.Sessions = []*targetpb.Session{{Initiator: "iqn.1994-05.com.redhat:a", Address: "192.168.30.100:40123",
		SinceUnix: 1397222211, Account: "user1", Portal: "192.168.20.101:860", Isid: []byte{0, 2, 0x3d, 1, 0, 0}}}
	script("list -t ps1", "sessions -t ps1", "sessions -t ps1 --json", "lun-del -t ps1 -l 0",
		"lun-del -t ps1 -l 0 --yes", "lun-del -t ps1 -l 0 --force", "set -t ps1 -i iqn.1994-05.com.redhat:c",
		"account-list --json", "account-delete -u user1", "delete -t ps1", "delete -t ps1 --yes")
	s.MoveTo("other")
	script("list", "list -t ps1", "start -t ps1", "unregister -t ps1", "register -t ps1")
	x.Enabled, x.Sessions, x.Failure = false, nil, ""
	script("unregister -t ps1 --force", "register -t ps1", "set -t ps1 --user= --mutual= --initiator= --comment none",
		"list -t ps1", "delete -t ps1 --force", "list", "list --json")
	clitest.Golden(t, "iscsi.txt", transcript.String())
}

func TestAdministratorsSayWhichPathsAreUsed(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100 -a 192.168.20.100,2 -a 192.168.30.100,3", "start -t T1",
		"set -t T1 --state 1=non-optimized --state 2=standby", "set -t T1 --state 1=active")
	if r := s.ISCSI("", "list -t T1"); !strings.Contains(r.Out, "Portals:     192.168.10.100, 192.168.20.100 (group 2, standby), 192.168.30.100 (group 3)\n") {
		t.Errorf("%s%s", r.Out, r.Err)
	}
}

func TestISCSIMistakesAreSaid(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100")
	for line, want := range map[string]struct {
		code int
		why  string
	}{
		"frobnicate":                          {cmdutil.ExitUsage, "unknown command"},
		"create -a 192.168.10.1":              {cmdutil.ExitUsage, "-n NAME"},
		"create -n a":                         {cmdutil.ExitUsage, "-a IP"},
		"create -n a -a somewhere":            {cmdutil.ExitUsage, "IP address"},
		"create -n a -a 10.0.0.1:70000":       {cmdutil.ExitUsage, "port"},
		"create -n a -a 10.0.0.1,0":           {cmdutil.ExitUsage, "group"},
		"create -n a -a 10.0.0.1 -u nobody":   {cmdutil.ExitUsage, "nobody"},
		"create -n test1 -a 10.0.0.1":         {cmdutil.ExitRefused, "exists"},
		"lun-add -l 1 -s 1G":                  {cmdutil.ExitUsage, "-t"},
		"lun-add -t T1 -s 1G":                 {cmdutil.ExitUsage, "-l"},
		"lun-add -t T1 -l -3 -s 1G":           {cmdutil.ExitUsage, "-l"},
		"lun-add -t T1 -l 1":                  {cmdutil.ExitUsage, "-s"},
		"lun-add -t T1 -l 1 -s 1000":          {cmdutil.ExitUsage, "multiple"},
		"lun-add -t T1 -l 1 -s 1G --tier 9":   {cmdutil.ExitUsage, "tier"},
		"lun-grow -t none -l 1 -s 1G":         {cmdutil.ExitNotFound, "none"},
		"set -t T1":                           {cmdutil.ExitUsage, "nothing to change"},
		"set -t none -a 10.0.0.1":             {cmdutil.ExitNotFound, "none"},
		"set -t none --state 1=standby":       {cmdutil.ExitNotFound, "none"},
		"set -t T1 --state 1=fast":            {cmdutil.ExitUsage, "non-optimized, standby"},
		"set -t T1 --state standby":           {cmdutil.ExitUsage, "GROUP=STATE"},
		"delete":                              {cmdutil.ExitUsage, "-t"},
		"delete -t none":                      {cmdutil.ExitNotFound, "none does not exist"},
		"list -t none":                        {cmdutil.ExitNotFound, "none does not exist"},
		"list T1":                             {cmdutil.ExitUsage, "unexpected"},
		"sessions":                            {cmdutil.ExitUsage, "-t"},
		"start":                               {cmdutil.ExitUsage, "-t"},
		"stop -t none":                        {cmdutil.ExitNotFound, "none"},
		"account-create":                      {cmdutil.ExitUsage, "-u"},
		"account-create -u short":             {cmdutil.ExitUsage, "12 to 255"},
		"account-list -u nobody":              {cmdutil.ExitNotFound, "nobody"},
		"account-set -u nobody":               {cmdutil.ExitNotFound, "nobody does not exist"},
		"account-delete":                      {cmdutil.ExitUsage, "-u"},
		"create -n a -a 10.0.0.1 -u nobody x": {cmdutil.ExitUsage, "unexpected"},
	} {
		if r := s.ISCSI("", line); r.Code != want.code || !strings.Contains(r.Err, want.why) || r.Out != "" {
			t.Errorf("%s: exit %d, %q; want %d, %q", line, r.Code, r.Err, want.code, want.why)
		}
	}
	s.Targets.Err = status.Error(codes.Unavailable, "no leader")
	if r := s.ISCSI("", "list"); r.Code != cmdutil.ExitUnreachable {
		t.Errorf("no leader: exit %d", r.Code)
	}
}

func TestPasswordsAreNoArguments(t *testing.T) {
	s := clitest.OnHost(t)
	if r := s.ISCSI("secret-of-user1\nmore", "account-create -u user1"); r.Code != 0 || r.Err != "" || string(s.Targets.Accounts["user1"]) != "secret-of-user1" {
		t.Errorf("from standard input: exit %d, %q, %q", r.Code, r.Err, s.Targets.Accounts)
	}
	if r := s.ISCSI(strings.Repeat("x", admin.MaxCHAPSecret+1), "account-create -u user2"); r.Code != cmdutil.ExitUsage || s.Targets.Accounts["user2"] != nil {
		t.Errorf("too long: exit %d, %q", r.Code, r.Err)
	}
	s.Tty = true
	if r := s.ISCSI("secret-of-user1\nsecret-of-user2", "account-set -u user1"); r.Code != cmdutil.ExitUsage || !strings.Contains(r.Err, "do not match") {
		t.Errorf("typed differently: exit %d, %q", r.Code, r.Err)
	}
}

func TestStartWaitsUntilTheTargetIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clitest.OnHost(t)
		s.Play("create -n test1 -a 192.168.10.100")
		since := time.Now()
		after := 3 * time.Second
		become := targetpb.Target_RUNNING
		s.Targets.Serve = func(x *targetpb.Target) {
			if time.Since(since) >= after {
				x.Status = become
			}
		}
		run := func(line string) (clitest.Result, time.Duration) {
			since = time.Now()
			r := s.ISCSI("", line)
			return r, time.Since(since)
		}
		if r, took := run("start -t T1"); r.Code != 0 || took < after || took > after+time.Second {
			t.Errorf("start: exit %d after %v, %q", r.Code, took, r.Err)
		}
		become = targetpb.Target_STOPPED
		if r, took := run("stop -t T1"); r.Code != 0 || took < after {
			t.Errorf("stop: exit %d after %v, %q", r.Code, took, r.Err)
		}
		if r, took := run("start -t T1 --wait 0"); r.Code != 0 || took > 0 {
			t.Errorf("start without waiting: exit %d after %v, %q", r.Code, took, r.Err)
		}
		after = time.Hour
		if r, took := run("start -t T1"); r.Code != cmdutil.ExitUnreachable || took < admin.DefaultTargetWait || !strings.Contains(r.Err, "targetd") {
			t.Errorf("nobody serves: exit %d after %v, %q", r.Code, took, r.Err)
		}
		if r, took := run("stop -t T1 --wait 2s"); r.Code != cmdutil.ExitUnreachable || took < 2*time.Second || took > 3*time.Second {
			t.Errorf("does not stop: exit %d after %v, %q", r.Code, took, r.Err)
		}
		after, become = 0, targetpb.Target_FAILED
		s.Targets.Targets[0].Failure = "address 192.168.10.100 is not on this host"
		if r, took := run("start -t T1"); r.Code != cmdutil.ExitUnreachable || took < 5*time.Second ||
			took > 6*time.Second || !strings.Contains(r.Err, "not on this host") {
			t.Errorf("failed: exit %d after %v, %q", r.Code, took, r.Err)
		}
	})
}

func TestATargetIsMovedFromWhereverItIs(t *testing.T) {
	for _, where := range []string{"fefacc38a2f140ca", "", "this host"} {
		synctest.Test(t, func(t *testing.T) {
			s := clitest.OnHost(t)
			s.Play("create -n test1 -a 192.168.10.100", "start -t test1")
			target := s.Targets.Targets[0]
			here := target.Host
			target.Sessions = []*targetpb.Session{{Initiator: "iqn.1994-05.com.redhat:a"}}
			switch where {
			case "":
				target.Host, target.Enabled, target.Status = "", false, targetpb.Target_UNREGISTERED
			case "this host":
			default:
				target.Host = where
			}
			if r := s.ISCSI("", "move -t test1"); r.Code != 0 {
				t.Errorf("from %q: exit %d, %q", where, r.Code, r.Err)
			}
			if target.Host != here || !target.Enabled || target.Status != targetpb.Target_RUNNING {
				t.Errorf("from %q: on %q, %v", where, target.Host, target.Status)
			}
		})
	}
}

func TestNamesOfTargetsAndAccountsAreCompleted(t *testing.T) {
	s := clitest.OnHost(t)
	s.Targets.Accounts["user1"] = []byte("secret-of-user1")
	s.Play("create -n test1 -a 192.168.10.100")
	for _, c := range [][2]string{{"list -t ", clitest.Test1}, {"start -t ", clitest.Test1},
		{"account-set -u ", "user1"}, {"create -n x -u ", "user1"}, {"set -m ", "user1"}} {
		r := s.Run("", append(append([]string{"__complete", "iscsi"}, strings.Fields(c[0])...), "")...)
		if !strings.HasPrefix(r.Out, c[1]+"\n") {
			t.Errorf("%s: %q", c[0], r.Out)
		}
	}
}

func TestPstorageISCSIIsANameOfTheProgram(t *testing.T) {
	if got := cli.Arguments([]string{"/usr/bin/pstorage-iscsi", "list", "-t", "x"}); strings.Join(got, " ") != "iscsi list -t x" {
		t.Errorf("%q", got)
	}
}
