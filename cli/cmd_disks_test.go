package cli

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/cs/advice"
	"pstorage/cs/flushcheck"
	"pstorage/meta/discovery"
)

func TestCommandsForDisksRefuseWrongValues(t *testing.T) {
	s := newSession(t)
	for line, want := range map[string]int{
		"hwflush-check":                             exitUsage,
		"hwflush-check -l -s 127.0.0.1":             exitUsage,
		"hwflush-check -s 127.0.0.1":                exitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR/missing": exitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR -t 0":    exitUsage,
		"hwflush-check -s 127.0.0.1 -d DIR":         exitRefused, // no code, and no terminal
		"prepare-drive":                             exitUsage,
		"prepare-drive DIR --hotplug --mount DIR":   exitUsage,
		"hotplugd":                                              exitOK, // it is off
		"hotplugd --config DIR/missing":                         exitUsage,
		"-c pcs1 advise-configuration":                          exitUsage,
		"-c pcs1 advise-configuration --cs DIR/missing":         exitUsage,
		"-c pcs1 advise-configuration --cs DIR --cs DIR":        exitUsage,
		"-c pcs1 advise-configuration -m x --ssd DIR --ssd DIR": exitUsage,
	} {
		if r := s.run("", strings.Fields(strings.ReplaceAll(line, "DIR", s.root))...); r.code != want || r.err == "" {
			t.Errorf("pstorage %s: exit %d, want %d (%s)", line, r.code, want, r.err)
		}
	}
}

func TestTheCodeOfTheFlushCheckIsAskedForOnce(t *testing.T) {
	s, code := newSession(t), flushcheck.NewCode()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go (&flushcheck.Server{Code: code, Report: func(string) {}}).Serve(t.Context(), listener)
	line := []string{"hwflush-check", "-s", listener.Addr().String(), "-d", t.TempDir(), "-t", "1", "--time", "1ms"}
	s.tty = true
	for _, step := range []struct {
		typed string
		want  int
	}{{"nonsense", exitUsage}, {flushcheck.NewCode().String(), exitRefused}, {code.String(), exitOK}, {"", exitOK}} {
		if r := s.run(step.typed+"\n", line...); r.code != step.want {
			t.Errorf("%+v: exit %d, %s", step, r.code, r.err)
		}
	}
	if info, err := os.Stat(filepath.Join(s.root, "var/lib/pstorage/hwflush-check.code")); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestAdviceNamesSizesAndCommands(t *testing.T) {
	const gigabyte = 1 << 30
	p := proposal{Servers: []advice.Space{{Dir: "/hdd1", Total: 2000 * gigabyte}, {Dir: "/bob's disk", Total: 1000 * gigabyte}}}
	var err error
	if p.SSDs, err = advice.Divide(p.Servers, []advice.Space{{Dir: "/my ssd", Total: 40 * gigabyte, Free: 39 * gigabyte}}, 512*gigabyte); err != nil {
		t.Fatal(err)
	}
	p.addServers("pcs1")
	p.addMount("pcs1", "/mnt/pstorage")
	var out strings.Builder
	if err := p.text(&out); err != nil {
		t.Fatal(err)
	}
	golden(t, "advice.txt", out.String())
}

func TestAForgottenServerLeavesTheOtherLines(t *testing.T) {
	layout := discovery.Paths(t.TempDir(), "pcs1")
	if err := appendLine(servicesFile(layout), "# mine\ncs 1025 /a\ncs 1026 /a/b\ncs 1027 /a"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		forgotten, err := forgetService(layout, "/a")
		if text, _ := os.ReadFile(servicesFile(layout)); err != nil || forgotten != want || string(text) != "# mine\ncs 1026 /a/b\n" {
			t.Errorf("%v, %v: %q", forgotten, err, text)
		}
	}
}
