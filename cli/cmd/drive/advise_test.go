package drive_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmd/drive"
	"pstorage/cli/cmdutil"
	"pstorage/cs/advice"
	"pstorage/cs/flushcheck"
)

func TestCommandsForDisksRefuseWrongValues(t *testing.T) {
	s := clitest.NewSession(t)
	for line, want := range map[string]int{
		"hwflush-check":                             cmdutil.ExitUsage,
		"hwflush-check -l -s 127.0.0.1":             cmdutil.ExitUsage,
		"hwflush-check -s 127.0.0.1":                cmdutil.ExitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR/missing": cmdutil.ExitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR -t 0":    cmdutil.ExitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR":         cmdutil.ExitRefused, // no code, and no terminal
		"prepare-drive":                             cmdutil.ExitUsage,
		"prepare-drive DIR --hotplug --mount DIR":   cmdutil.ExitUsage,
		"hotplugd":                                              cmdutil.ExitOK, // it is off
		"hotplugd --config DIR/missing":                         cmdutil.ExitUsage,
		"-c pcs1 advise-configuration":                          cmdutil.ExitUsage,
		"-c pcs1 advise-configuration --cs DIR/missing":         cmdutil.ExitUsage,
		"-c pcs1 advise-configuration --cs DIR --cs DIR":        cmdutil.ExitUsage,
		"-c pcs1 advise-configuration -m x --ssd DIR --ssd DIR": cmdutil.ExitUsage,
	} {
		if r := s.Run("", strings.Fields(strings.ReplaceAll(line, "DIR", s.Root))...); r.Code != want || r.Err == "" {
			t.Errorf("pstorage %s: exit %d, want %d (%s)", line, r.Code, want, r.Err)
		}
	}
}

func TestTheCodeOfTheFlushCheckIsAskedForOnce(t *testing.T) {
	s, code := clitest.NewSession(t), flushcheck.NewCode()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go (&flushcheck.Server{Code: code, Report: func(string) {}}).Serve(t.Context(), listener)
	line := []string{"hwflush-check", "-s", listener.Addr().String(), "-d", t.TempDir(), "-t", "1", "--time", "1ms"}
	s.Tty = true
	for _, step := range []struct {
		typed string
		want  int
	}{{"nonsense", cmdutil.ExitUsage}, {flushcheck.NewCode().String(), cmdutil.ExitRefused}, {code.String(), cmdutil.ExitOK}, {"", cmdutil.ExitOK}} {
		if r := s.Run(step.typed+"\n", line...); r.Code != step.want {
			t.Errorf("%+v: exit %d, %s", step, r.Code, r.Err)
		}
	}
	if info, err := os.Stat(filepath.Join(s.Root, "var/lib/pstorage/hwflush-check.code")); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestAdviceNamesSizesAndCommands(t *testing.T) {
	const gigabyte = 1 << 30
	p := drive.Proposal{Servers: []advice.Space{{Dir: "/hdd1", Total: 2000 * gigabyte}, {Dir: "/bob's disk", Total: 1000 * gigabyte}}}
	var err error
	if p.SSDs, err = advice.Divide(p.Servers, []advice.Space{{Dir: "/my ssd", Total: 40 * gigabyte, Free: 39 * gigabyte}}, 512*gigabyte); err != nil {
		t.Fatal(err)
	}
	p.AddServers("pcs1")
	p.AddMount("pcs1", "/mnt/pstorage")
	var out strings.Builder
	if err := p.Text(&out); err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "advice.txt", out.String())
}
